//! A seccomp filter that allows only the system calls needed for computation.

use std::io;

/// Permanently confines the calling thread and any threads that it starts.
pub fn confine() -> io::Result<()> {
    let filter = system_calls().map_err(io::Error::other)?;
    seccompiler::apply_filter(&filter).map_err(io::Error::other)
}

/// Builds a filter that allows memory, threads, time and I/O on open descriptors. Other calls fail with `EPERM` instead
/// of killing the process, because the standard library makes some, for example to count processors.
fn system_calls() -> Result<seccompiler::BpfProgram, seccompiler::BackendError> {
    const EPERM: u32 = 1;
    let allowed = [
        libc::SYS_read,
        libc::SYS_write,
        libc::SYS_close,
        libc::SYS_brk,
        libc::SYS_mmap,
        libc::SYS_munmap,
        libc::SYS_mremap,
        libc::SYS_mprotect,
        libc::SYS_madvise,
        libc::SYS_membarrier,
        libc::SYS_futex,
        libc::SYS_clone,
        libc::SYS_clone3,
        libc::SYS_rseq,
        libc::SYS_set_robust_list,
        libc::SYS_sched_yield,
        libc::SYS_sched_getaffinity,
        libc::SYS_exit,
        libc::SYS_exit_group,
        libc::SYS_getpid,
        libc::SYS_gettid,
        libc::SYS_tgkill,
        libc::SYS_tkill,
        libc::SYS_rt_sigaction,
        libc::SYS_rt_sigprocmask,
        libc::SYS_rt_sigreturn,
        libc::SYS_sigaltstack,
        libc::SYS_clock_gettime,
        libc::SYS_clock_nanosleep,
        libc::SYS_nanosleep,
        libc::SYS_restart_syscall,
        libc::SYS_getrandom,
    ];
    let rules = allowed.into_iter().map(|call| (call, Vec::new()));
    let filter = seccompiler::SeccompFilter::new(
        rules.collect(),
        seccompiler::SeccompAction::Errno(EPERM),
        seccompiler::SeccompAction::Allow,
        std::env::consts::ARCH.try_into()?,
    );
    filter?.try_into()
}
