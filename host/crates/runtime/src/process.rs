//! The process that compiles plugins for a node. Reading and compiling foreign code can take any amount of
//! memory and time, or end the process that does it. So the node starts its own program once more for each
//! plugin, with hard limits, and gets the machine code or a reason.
//!
//! ```text
//! to the process:    u32 length | order | component       (until the end of the stream)
//! from the process:  the compiled component, or why there is none
//! ```

use std::io::{self, Read, Write};
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::thread;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, Signal, set_parent_process_death_signal, setrlimit};

use crate::compile::{Compiled, Order, STACK_BYTES, compile};
use crate::stage::StageError;

/// The word by which a program is told to be the compiler.
pub const COMPILE: &str = "compile-plugin";

/// Memory that compiling a plugin may take.
const MEMORY_BYTES: u64 = 1 << 30;
/// Processor time that it may take, over all threads.
const PROCESSOR_SECONDS: u64 = 120;
/// Time that it may take.
const TIME: Duration = Duration::from_secs(180);
/// The exit code of a compiler whose time is over.
const LATE: u8 = 75;
/// Threads that compile functions beside it: each needs memory of its own.
const HELPERS: usize = 4;
/// The stack of each.
const HELPER_STACK_BYTES: usize = 16 << 20;
/// Largest order.
const MAX_ORDER_BYTES: usize = 64 << 10;
/// Largest machine code that a node takes.
const MAX_CODE_BYTES: u64 = 256 << 20;

/// Has a plugin compiled by `program`.
pub(crate) fn compile_apart(
    program: &Path,
    order: &Order,
    bytes: &[u8],
) -> Result<Compiled, StageError> {
    let failed = |error: io::Error| StageError::Compiler(format!("cannot run it: {error}"));
    let mut child = Command::new(program)
        .arg(COMPILE)
        .env_clear()
        .env("RAYON_NUM_THREADS", HELPERS.to_string())
        .env("RUST_MIN_STACK", HELPER_STACK_BYTES.to_string())
        .current_dir("/")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(failed)?;
    let answer = talk(&mut child, order, bytes);
    // It may be in the middle of something if its answer was too long.
    let _ended = child.kill();
    let status = child.wait().map_err(failed)?;
    if let Some(answer) = answer.ok().and_then(|answer| read_answer(&answer)) {
        return answer;
    }
    const SIGABRT: i32 = 6;
    const SIGSEGV: i32 = 11;
    const SIGXCPU: i32 = 24;
    let late = status.code() == Some(i32::from(LATE));
    Err(match status.signal() {
        // What a program does that gets no more memory, or no more stack.
        Some(SIGABRT | SIGSEGV) => StageError::TooDear {
            what: "memory".into(),
            limit: format!("{} MiB", MEMORY_BYTES >> 20),
        },
        Some(SIGXCPU) => StageError::TooDear {
            what: "processor time".into(),
            limit: format!("{PROCESSOR_SECONDS} s"),
        },
        _ if late => StageError::TooDear {
            what: "time".into(),
            limit: format!("{} s", TIME.as_secs()),
        },
        _ => StageError::Compiler(format!("it ended without an answer ({status})")),
    })
}

/// Reads an answer. Whoever wrote it has read a plugin, which may have taken it over.
pub(crate) fn read_answer(bytes: &[u8]) -> Option<Result<Compiled, StageError>> {
    postcard::from_bytes(bytes).ok()
}

/// Hands the order over and reads the answer.
fn talk(child: &mut Child, order: &Order, bytes: &[u8]) -> io::Result<Vec<u8>> {
    let order = postcard::to_stdvec(order).map_err(io::Error::other)?;
    let gone = || io::Error::from(io::ErrorKind::BrokenPipe);
    let mut to = child.stdin.take().ok_or_else(gone)?;
    let length = (order.len() as u32).to_le_bytes();
    let told = [&length, &order[..], bytes]
        .into_iter()
        .try_for_each(|part| to.write_all(part));
    drop(to);
    // One that ends before it has read everything may have said why.
    let _gone = told;
    let mut answer = Vec::new();
    let from = child.stdout.take().ok_or_else(gone)?;
    from.take(MAX_CODE_BYTES).read_to_end(&mut answer)?;
    Ok(answer)
}

/// What a program does that is told [`COMPILE`]: compiles the component on its standard input.
pub fn serve_compiler() -> ExitCode {
    let answer = match restrict() {
        Ok(()) => answer(),
        // An old kernel, or a container that forbids it.
        Err(error) => encoded(&Err(StageError::Compiler(format!(
            "it cannot give up its rights, and compiles nothing with them: {error}"
        )))),
    };
    let written = answer.and_then(|answer| io::stdout().lock().write_all(&answer));
    match written {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

fn encoded(answer: &Result<Compiled, StageError>) -> io::Result<Vec<u8>> {
    postcard::to_stdvec(answer).map_err(io::Error::other)
}

fn answer() -> io::Result<Vec<u8>> {
    let mut from = io::stdin().lock();
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let mut order = vec![0; (u32::from_le_bytes(length) as usize).min(MAX_ORDER_BYTES)];
    from.read_exact(&mut order)?;
    let order: Order = postcard::from_bytes(&order).map_err(io::Error::other)?;
    let mut bytes = Vec::new();
    from.read_to_end(&mut bytes)?;
    thread::spawn(|| {
        thread::sleep(TIME);
        std::process::exit(i32::from(LATE));
    });
    encoded(&compile(&order, &bytes, None))
}

/// Gives up all that compiling does not need.
fn restrict() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let limit = |resource, most: u64| {
        // At the second one the process is killed without a word.
        let (current, maximum) = (Some(most), Some(most + most / 8));
        setrlimit(resource, Rlimit { current, maximum })
    };
    // Stacks are address space until they are used, but count as memory.
    let stacks = (STACK_BYTES + HELPERS * HELPER_STACK_BYTES) as u64;
    limit(Resource::Data, MEMORY_BYTES + stacks)?;
    limit(Resource::Cpu, PROCESSOR_SECONDS)?;
    limit(Resource::Fsize, 0)?;
    limit(Resource::Core, 0)?;
    rustix::process::nice(10)?;
    // Whoever would read the answer is the thread that has started this process.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    seccompiler::apply_filter(&system_calls()?)?;
    Ok(())
}

/// Memory, threads, time, and the two streams that are open. Everything else is refused, which whoever
/// asks survives: the standard library looks for the number of processors, for instance.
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
