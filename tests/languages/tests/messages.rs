//! Tests the transfer example in every language, and messages in `coracle test` and `coracle dev`.

use std::fs;

use coracle_it::{HookResponse, HookServer};
use coracle_languages::{Dev, Project};

use crate::repository::{blocks, read, unindented};

/// Follows the script of the manual, which leaves ann with 70.
const MORE: &str = "\
call transfer source=ann target=bob amount=71
  ! not enough money
  >
call transfer source=ann target=bob amount=1
call transfer source=ann target=bob amount=2
call transfer source=ann target=bob amount=4
restore
answer savings ok 31
answer savings failed
answer savings unknown
call total
  = 65
fill 5 call transfer source=ann target=bob amount=1
";

/// Leaves one message waiting.
const SENT: &str = "\
call open id=ann
call deposit id=ann amount=9
call transfer source=ann target=bob amount=5
";

const SOURCES: &str = "tests/languages/methods/messages";

fn bank(language: &str, main: &str) -> Option<Project> {
    let project = Project::new("bank", language, "counter")?;
    let source = read(&format!(
        "{SOURCES}/{language}/{}",
        main.trim_start_matches("src/")
    ));
    fs::write(project.folder().join(main), source).expect("a file");
    Some(project)
}

/// Runs a script, and returns whether it passed and the full output.
fn play(project: &Project, script: &str, options: &[&str]) -> (bool, String) {
    fs::write(project.folder().join("script.txt"), script).expect("a file");
    let tested = project.coracle(&[&["test"], options].concat());
    let said = [tested.stdout, tested.stderr].concat();
    (
        tested.status.success(),
        String::from_utf8_lossy(&said).into_owned(),
    )
}

#[track_caller]
fn passes(project: &Project, script: &str, options: &[&str]) {
    let (has_passed, report) = play(project, script, options);
    assert!(
        has_passed && report.contains("ok       outcomes: "),
        "{report}"
    );
}

#[track_caller]
fn fails(project: &Project, script: &str, options: &[&str], words: &[&str]) {
    let (has_passed, report) = play(project, script, options);
    assert!(
        !has_passed && words.iter().all(|word| report.contains(word)),
        "{report}"
    );
}

macro_rules! transfers {
    ($($language:ident $main:literal)+) => {$(
        #[test]
        fn $language() {
            let page = read("docs/authors/messages-tools.md");
            let script = String::from_iter(blocks(&page).map(|block| block.text)) + MORE;
            if let Some(project) = bank(stringify!($language), $main) {
                passes(&project, &script, &[]);
            }
        }
    )+};
}

transfers!(rust "src/lib.rs" go "main.go" javascript "main.js" python "main.py" c "main.c" cpp "main.cpp" zig "main.zig");

#[test]
fn the_transfer_of_the_manual_is_the_one_that_is_tested() {
    let page = read("docs/authors/messages.md");
    let listing = unindented(blocks(&page).next().expect("a listing").text);
    assert!(unindented(&read(&format!("{SOURCES}/python/main.py"))).contains(&listing));
}

#[test]
fn a_callback_may_refuse_only_where_the_script_expects_it() {
    let Some(project) = bank("c", "main.c") else {
        return;
    };
    project.edit(
        "main.c",
        "if (!is_unknown)",
        r#"if (is_unknown) return refuse("who knows");"#,
    );
    let wrong = format!("{SENT}  > savings deposit {{}}\nanswer saving ok\n");
    let words = [
        "The messages of a step",
        "No message is queued on the link saving (links with queued messages: savings).",
        "FAILED   outcomes",
        "answered `unknown`",
    ];
    fails(&project, &wrong, &[], &words);
    let script = format!("{SENT}answer savings 503\n");
    fails(
        &project,
        &script,
        &["bank.wasm"],
        &["FAILED   answers", "! who knows"],
    );
    passes(
        &project,
        &format!("{script}  ! who knows\n"),
        &["bank.wasm"],
    );
}

#[test]
fn another_plugin_sends_back_and_an_upgrade_must_keep_the_callback() {
    let Some(project) = bank("c", "main.c") else {
        return;
    };
    project.keep_as_old();
    let script = format!(
        "{SENT}join savings old.wasm as savings
on savings call open id=bob
deliver
on savings call transfer source=bob target=ann amount=2
wait 1
deliver
call total
  = 6
"
    );
    passes(&project, &script, &["bank.wasm", "--from", "old.wasm"]);
    project.edit("main.c", "refund", "pay_back");
    let words = [
        "ok       answers",
        "FAILED   upgrade",
        "`refund`: there is no such timer method",
    ];
    fails(&project, &script, &["--from", "old.wasm"], &words);
}

#[test]
fn dev_keeps_its_links_over_a_build_and_a_reset() {
    let Some(project) = bank("c", "main.c") else {
        return;
    };
    project.keep_as_old();
    let transfer = "transfer source=ann target=bob amount=7001";
    let open = |dev: &mut Dev| {
        dev.enter("open id=ann", "(index");
        dev.enter("deposit id=ann amount=90000", "90000  (index");
    };
    let mut dev = Dev::start_with(
        &project,
        &["--link", "other=old.wasm", "--link", "other:savings=dev"],
    );
    open(&mut dev);
    dev.enter(transfer, "type `.link savings`");
    dev.enter(".link savings other", "points to the machine other");
    dev.enter(transfer, "is sent on savings");
    dev.wait_for("answered 1 refused (no such account)");
    dev.enter(".on other open id=bob", "(index");

    project.edit("main.c", "not enough money", "too little");
    dev.wait_for("with its state");
    dev.enter(transfer, "link savings of dev: answered 1 ok");
    dev.enter(
        ".on other transfer source=bob target=ann amount=2",
        "link savings of other: answered 1 ok",
    );
    dev.enter("total", "83001\n");

    dev.enter(".hook savings", "prints each request");
    dev.enter(".reset", "with an empty state");
    dev.enter(".on other balance id=bob", "no such account");
    open(&mut dev);
    dev.enter(transfer, "hook savings msg_");
    dev.wait_for(r#""type":"deposit""#);
    dev.wait_for("link savings of dev: answered 1 ok");

    let server = HookServer::start(|_| HookResponse::status(402));
    let port = server.address().port();
    dev.enter(
        &format!(".hook savings http://localhost:{port}/pay"),
        "signed with ",
    );
    let secret = format!("`{}`", dev.wait_for("\n"));
    assert!(
        read("docs/authors/messages-tools.md").contains(&secret),
        "{secret}"
    );
    dev.enter(transfer, "answered 1 refused (the server has answered 402)");
    assert_eq!(server.requests()[0].line, "POST /pay HTTP/1.1");
    dev.enter("total", "82999\n");
}
