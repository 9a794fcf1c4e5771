//! Tests that the code from `coracle client` passes each language's type checker, and that the template clients and the
//! README's queue work with it.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Output};

use coracle_it::{Cluster, binary, eventually, plugin, skip};
use coracle_languages::{Project, succeed};
use tempfile::NamedTempFile;

use crate::repository::{blocks, read, root};

/// A directory in which programs find the cluster, `coracle` and the library for Python.
pub(crate) struct Place<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) folder: PathBuf,
    /// The command line that runs the client.
    pub(crate) client: &'static str,
}

/// A background program. Dropping it kills the program and its children.
struct Running {
    child: Child,
    output: NamedTempFile,
}

impl Running {
    fn prints(&self, wanted: &str) {
        eventually(wanted, || {
            let printed = fs::read_to_string(self.output.path()).expect("its output");
            printed.contains(wanted).then_some(()).ok_or(printed)
        });
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let group = format!("kill -KILL -{}", self.child.id());
        let _ = Command::new("sh").args(["-c", &group]).status();
        let _ = self.child.wait();
    }
}

impl Place<'_> {
    fn shell(&self, line: &str) -> Command {
        let ours = self.cluster.command(&[]);
        let variables = ours
            .get_envs()
            .filter_map(|(name, value)| Some((name, value?)));
        let (program, library) = (binary(), root().join("clients/python"));
        let programs = program.parent().expect("a folder").display();
        let path = std::env::var("PATH").expect("a path");
        let mut shell = Command::new("sh");
        shell.args(["-ec", line]).current_dir(&self.folder);
        shell.envs(variables);
        shell.env("PATH", format!("{programs}:{path}"));
        shell.env("ROOT", root());
        shell.envs([("PYTHONPATH", &library), ("MYPYPATH", &library)]);
        shell.envs([("PYTHONDONTWRITEBYTECODE", "1"), ("PYTHONUNBUFFERED", "1")]);
        shell.env("CGO_ENABLED", "0");
        shell
    }

    fn output(&self, line: &str) -> Output {
        self.shell(line).output().expect("a shell")
    }

    pub(crate) fn run(&self, line: &str) -> String {
        succeed(self.output(line))
    }

    pub(crate) fn ask(&self, words: &str) -> String {
        self.run(&format!("{} {words}", self.client))
    }

    fn start(&self, words: &str) -> Running {
        let output = NamedTempFile::new().expect("a temporary file");
        let file = File::options().append(true).open(output.path());
        let mut shell = self.shell(&format!("{} {words} 2>&1", self.client));
        let child = shell.stdout(file.expect("it is there")).process_group(0);
        let child = child.spawn().expect("a shell");
        Running { child, output }
    }

    fn comes_to(&self, line: &str, wanted: &str) {
        eventually(wanted, || {
            let printed = self.run(line);
            (printed.trim() == wanted).then_some(()).ok_or(printed)
        });
    }

    /// Checks and builds the client, with the library of this repository in place of its package.
    pub(crate) fn build(&self, language: &str) {
        match language {
            "rust" => {}
            "python"
                if self
                    .output("ruff --version; mypy --version")
                    .status
                    .success() =>
            {
                self.run("ruff check --no-cache; mypy --strict --follow-imports=silent .");
            }
            "python" => skip("pip install ruff mypy"),
            "go" => {
                let library = self.folder.join("coracle-client-go");
                symlink(root().join("clients/go"), library).expect("a link");
                assert_eq!(self.run("gofmt -l client.go */*.go"), "");
                self.run("go vet ./...; go build -buildvcs=false");
            }
            _ => _ = self.run(BUILD_SCRIPT),
        }
    }
}

const BUILD_SCRIPT: &str = r#"
    npm install --include=dev --prefer-offline --no-audit
    sources=$ROOT/clients/typescript library=node_modules/coracle-client
    node_modules/.bin/tsc -p "$sources" --outDir $library/dist --typeRoots node_modules/@types
    cp "$sources/package.json" $library
    npm run build"#;

/// The commands that a page shows.
fn commands(page: &str) -> impl Iterator<Item = &str> {
    page.lines().filter_map(|line| line.strip_prefix("$ "))
}

fn queue(place: &Place<'_>) {
    assert_eq!(place.ask("push bad"), "1\n");
    let worker = place.start(r#"work sh -c 'echo "got $JOB"; case $JOB in *bad*) exit 1; esac'"#);
    worker.prints("bad");
    // The worker waits by now, or soon.
    place.ask("push 'resize 7.png'");
    worker.prints("resize 7.png");
    // The job that has failed keeps its ticket.
    place.comes_to(
        "coracle call jobs stats",
        r#"{"dead":0,"ready":0,"taken":1}"#,
    );
    drop(worker);
    // A watch from now on does not say when it has begun.
    let watcher = place.start("watch");
    eventually("an event", || {
        place.run("coracle call jobs push job=late");
        let printed = fs::read_to_string(watcher.output.path()).expect("its output");
        let has_come = printed.contains("ready") && printed.contains("late");
        has_come.then_some(()).ok_or(printed)
    });
}

fn lock(place: &Place<'_>) {
    let holds = r#"door sh -c 'echo "token $FENCING_TOKEN"; until [ -e go ]; do sleep 0.1; done'"#;
    let first = place.start(holds);
    let token = |holder: &Running| {
        eventually("a token", || {
            let printed = fs::read_to_string(holder.output.path()).expect("its output");
            let token = printed
                .lines()
                .find_map(|line| line.strip_prefix("token ")?.parse::<u64>().ok());
            token.ok_or(printed)
        })
    };
    let earlier = token(&first);
    let second = place.start(holds);
    place.run("touch go");
    assert!(token(&second) > earlier);
    let failed = place.output(&format!("{} door sh -c 'exit 7'", place.client));
    assert_eq!(failed.status.code(), Some(7), "{failed:?}");
    assert_eq!(place.run("coracle call locks holder lock=door"), "null\n");
}

fn config(place: &Place<'_>) {
    let version = place.ask("set boat/hull willow");
    assert!(version.trim().parse::<u64>().is_ok(), "{version}");
    let follower = place.start("follow boat/");
    follower.prints("willow");
    place.ask("set other ignored");
    place.ask("set boat/skin hide");
    follower.prints("hide");
    place.ask("remove boat/hull");
    follower.prints(match place.client {
        "sh client.sh" => r#""value":null"#,
        _ => "boat/hull is removed",
    });
    let printed = fs::read_to_string(follower.output.path()).expect("its output");
    let times = ["willow", "ignored", "hide"].map(|word| printed.matches(word).count());
    assert_eq!(times, [1, 0, 1], "{printed}");
}

fn clients_work(language: &str, client: &'static str) {
    let cluster = Cluster::start(1);
    for template in ["queue", "lock", "config"] {
        let Some(project) = Project::new(template, language, template) else {
            return;
        };
        let place = Place {
            cluster: &cluster,
            folder: project.folder().join("client"),
            client,
        };
        let page = fs::read_to_string(place.folder.join("README.md")).expect("its page");
        // Use the equivalent Rust plugin, because a node takes a minute to compile a Python plugin.
        let is_borrowed = ["rust", "python"].contains(&language);
        if is_borrowed {
            fs::copy(plugin(template), project.component()).expect("a copy");
        }
        let ours = commands(&page).filter(|line| line.starts_with("coracle "));
        for line in ours.filter(|line| !(is_borrowed && line.starts_with("coracle build"))) {
            place.run(line);
        }
        place.build(language);
        match template {
            "queue" => queue(&place),
            "lock" => lock(&place),
            _ => config(&place),
        }
    }
}

#[test]
fn the_clients_in_shell_work() {
    clients_work("rust", "sh client.sh");
}

#[test]
fn the_clients_in_python_work() {
    clients_work("python", "python3 client.py");
}

#[test]
fn the_clients_in_javascript_work() {
    clients_work("javascript", "node target/client.js");
}

#[test]
fn the_clients_in_typescript_work() {
    clients_work("typescript", "node target/client.js");
}

#[test]
fn the_clients_in_go_work() {
    clients_work("go", "./client");
}

#[test]
fn the_queue_of_the_readme_gives_its_worker_each_job() {
    let readme = read("README.md");
    let section = readme
        .split("\n## ")
        .find(|section| section.starts_with("A job queue"));
    let texts = blocks(section.expect("its section")).map(|block| block.text);
    let [machine, console, worker] = texts.collect::<Vec<_>>()[..] else {
        panic!("want a machine, commands and a worker");
    };
    assert!(machine.lines().count() <= 32 && worker.lines().count() <= 14);
    let Some(project) = Project::new("jobs", "python", "counter") else {
        return;
    };
    let mut cluster = Cluster::start(1);
    let place = Place {
        cluster: &cluster,
        folder: project.folder(),
        client: "python3 worker.py",
    };
    fs::write(place.folder.join("main.py"), machine).expect("it can be written");
    fs::write(place.folder.join("worker.py"), worker).expect("it can be written");
    for line in commands(console) {
        place.run(line);
    }
    place.run("coracle call jobs push job=first");
    let worker = place.start("");
    worker.prints("working on first\n");
    place.run("coracle call jobs push job=second");
    worker.prints("working on first\nworking on second\n");
    // Nothing is left to expire.
    place.comes_to("coracle fsm show jobs | grep ^timers", "timers: 0");

    cluster.kill(1);
    // The outage is longer than the ten seconds of a call, which a wait without an end outlasts.
    std::thread::sleep(std::time::Duration::from_secs(12));
    cluster.start_node(1);
    cluster.wait_for_fsm_leader("jobs");
    cluster.coracle_ok(&["call", "jobs", "push", "job=third"]);
    worker.prints("working on second\nworking on third\n");
}
