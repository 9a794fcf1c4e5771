//! Tests nodes under container restrictions.

use std::fs::File;
use std::process::Command;

use coracle_it::{Cluster, binary, eventually, plugin, skip};

/// Starts a node through a wrapper command. Returns `None` if the wrapper does not work here.
fn started_by(words: &[&str], settings: &str) -> Option<Cluster> {
    let works = Command::new(words[0])
        .args(&words[1..])
        .arg("true")
        .output();
    if !works.is_ok_and(|output| output.status.success()) {
        skip(&format!("{} does not work here", words[0]));
        return None;
    }
    let mut cluster = Cluster::init(1);
    let text = std::fs::read_to_string(cluster.config(1)).unwrap();
    std::fs::write(cluster.config(1), text + settings).unwrap();
    let log = File::create(cluster.log_path(1)).unwrap();
    cluster.start_node_by(
        1,
        Command::new(words[0])
            .args(&words[1..])
            .arg(binary())
            .stderr(log),
    );
    Some(cluster)
}

/// Starts a node for which a system call fails. `-D` keeps the node as the direct child process.
fn without(call: &str, error: &str, settings: &str) -> Option<Cluster> {
    let (trace, inject) = (
        format!("trace={call}"),
        format!("inject={call}:error={error}"),
    );
    started_by(
        &[
            "strace",
            "-D",
            "-f",
            "-o",
            "/dev/null",
            "-e",
            &trace,
            "-e",
            &inject,
        ],
        settings,
    )
}

/// Starts a node that reads a fake cgroup memory limit from a private mount.
fn in_cgroup(mib: u64) -> Option<Cluster> {
    let bytes = mib << 20;
    let script = format!(
        "mount -t tmpfs none /sys/fs/cgroup && echo {bytes} >/sys/fs/cgroup/memory.max && exec \"$@\""
    );
    started_by(&["unshare", "-rm", "sh", "-c", &script, "sh"], "")
}

fn serves(cluster: &Cluster) {
    cluster.wait_for_leader();
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
}

fn assert_named_and_not_blamed(cluster: &Cluster, limit: &str) {
    cluster.wait_for_leader();
    let kv = plugin("kv");
    let add = ["plugin", "add", kv.to_str().unwrap(), "-o", "json"];
    let output = cluster.coracle(&[&add[..], &["--timeout", "30s"]].concat());
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        said.contains(limit) && !said.contains("invalid-plugin"),
        "{said}"
    );
}

#[test]
fn a_small_cgroup_serves_and_a_tiny_one_is_named() {
    let Some(small) = in_cgroup(512) else { return };
    serves(&small);
    assert!(small.log(1).contains(&format!("guests={}", 256 << 20)));
    assert_named_and_not_blamed(&in_cgroup(64).unwrap(), "cgroup");
}

#[test]
fn hard_limits_below_what_a_compiler_wants_are_named_and_plugins_compile() {
    let Some(cluster) = started_by(&["prlimit", "--cpu=100", "--data=1200000000"], "") else {
        return;
    };
    serves(&cluster);
    let log = cluster.log(1);
    assert!(log.contains("ulimit -t") && log.contains("ulimit -d"));
}

#[test]
fn too_little_address_space_is_named() {
    let Some(cluster) = started_by(&["prlimit", "--as=4000000000"], "") else {
        return;
    };
    assert_named_and_not_blamed(&cluster, "address space");
    assert!(cluster.log(1).contains("little address space"));
}

#[test]
fn without_seccomp_a_node_starts_only_for_who_accepts_that() {
    let Some(mut refused) = without("seccomp", "ENOSYS", "") else {
        return;
    };
    assert_eq!(refused.wait_for_exit(1).code(), Some(1));
    assert!(refused.log(1).contains("compiler.allow_without_seccomp"));
    serves(
        &without(
            "seccomp",
            "ENOSYS",
            "\n[compiler]\nallow_without_seccomp = true\n",
        )
        .unwrap(),
    );
}

#[test]
fn where_no_holes_are_punched_no_image_is_left_behind() {
    let Some(cluster) = without("fallocate", "EOPNOTSUPP", "") else {
        return;
    };
    serves(&cluster);
    cluster.coracle_ok(&["snapshot", "take", "kv"]);
    cluster.run(cluster.client().remove_fsm("kv")).unwrap();

    assert!(cluster.log(1).contains("punches holes"));
    let files = format!("/proc/{}/fd", cluster.process_id(1).unwrap());
    let mut files = std::fs::read_dir(files)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let arena = files.find(|path| {
        path.read_link()
            .is_ok_and(|target| target.to_string_lossy().contains("coracle-images"))
    });
    let arena = arena.unwrap();
    eventually(
        "an empty arena",
        || match std::os::unix::fs::MetadataExt::blocks(&arena.metadata().unwrap()) {
            0 => Ok(()),
            blocks => Err(format!("it has {blocks} blocks")),
        },
    );
}

#[test]
fn limits_that_leave_nothing_to_work_with_are_refused_by_name() {
    for (limit, named) in [
        ("--fsize=1000000", "ulimit -f"),
        ("--data=100000000", "ulimit -d"),
        ("--as=1000000000", "ulimit -v"),
    ] {
        let Some(mut cluster) = started_by(&["prlimit", limit], "") else {
            return;
        };
        assert_eq!(cluster.wait_for_exit(1).code(), Some(1), "{limit}");
        assert!(cluster.log(1).contains(named), "{limit}");
    }
}

#[test]
fn a_volume_without_inodes_is_full_and_everybody_is_told_so() {
    let script = "for config; do data=${config%/*}/data; done; mkdir -p $data && \
                  mount -t tmpfs -o size=600m,nr_inodes=200 none $data && exec \"$@\"";
    let script = format!("[ \"$1\" = true ] && exit; {script}");
    let Some(cluster) = started_by(&["unshare", "-rm", "sh", "-c", &script, "sh"], "") else {
        return;
    };
    serves(&cluster);
    let root = format!("/proc/{}/root", cluster.process_id(1).unwrap());
    let file = |number| format!("{root}{}/filler{number}", cluster.data(1).display());
    let fill = || (0..200).for_each(|number| drop(File::create(file(number))));
    eventually("health to say that no command is taken", || {
        fill();
        let health = cluster.coracle(&["health"]);
        let said = String::from_utf8_lossy(&health.stdout).into_owned();
        let is_true = health.status.code() == Some(7) && said.contains("enough free disk space");
        is_true.then_some(()).ok_or(said)
    });

    let refused = cluster.run(cluster.client().snapshot("kv")).unwrap_err();
    assert!(refused.to_string().contains("the disk of n1"), "{refused}");

    (0..200).for_each(|number| drop(std::fs::remove_file(file(number))));
    cluster.coracle_ok(&["health", "--wait", "1m"]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "2"]);
}
