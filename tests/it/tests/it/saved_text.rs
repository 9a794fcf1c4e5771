//! Tests files, variables and requests in the encodings that editors and shells produce.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use coracle_client::MemberRole;
use coracle_it::{Cluster, TOKEN, eventually, plugin};
use serde_json::{Value, json};

const APPLY: &str = "/v1/fsms/kv/apply";

/// Encodes text as UTF-16, as Windows PowerShell does.
fn utf16(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn forms(text: &str) -> [Vec<u8>; 5] {
    [
        utf16(text),
        text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        format!("\u{feff}{text}").into(),
        text.replace('\n', "\r").into(),
        text.replace('\n', " \t\r\n").into(),
    ]
}

/// The forms of a file of commands, which are data. Nothing is guessed or trimmed there.
fn command_forms(text: &str) -> [Vec<u8>; 3] {
    let crlf = text.replace('\n', "\r\n");
    [utf16(text), format!("\u{feff}{text}").into(), crlf.into()]
}

/// What `$(cat FILE)` makes of a file.
fn by_shell(file: &[u8]) -> Vec<u8> {
    let mut value: Vec<u8> = file.iter().copied().filter(|byte| *byte != 0).collect();
    value.pop_if(|last| *last == b'\n');
    value
}

fn with_kv() -> Cluster {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    eventually("a session", || {
        let session = cluster.run(cluster.client().session("kv", Default::default()));
        let session = session.map_err(|error| error.to_string())?;
        session.id().ok_or_else(String::new)
    });
    cluster
}

fn save(cluster: &Cluster, bytes: impl AsRef<[u8]>) -> String {
    let path = cluster.folder().join("saved.txt");
    fs::write(&path, bytes).unwrap();
    path.to_str().unwrap().to_owned()
}

fn save_again(path: &Path) {
    fs::write(path, utf16(&fs::read_to_string(path).unwrap())).unwrap();
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// Sends a request and returns the status and body. Uses the admin token unless the first header is an authorization.
fn send(cluster: &Cluster, path: &str, headers: &[&str], body: &[u8]) -> (u16, String) {
    let mut curl = Command::new("curl");
    curl.args(["-s", "-w", "%{http_code}", "--data-binary"]);
    curl.arg(format!("@{}", save(cluster, body)));
    if !headers
        .first()
        .is_some_and(|header| header.starts_with("Auth"))
    {
        curl.args(["-H", &format!("Authorization: Bearer {TOKEN}")]);
    }
    curl.args(headers.iter().flat_map(|header| ["-H", header]));
    let text = said(
        &curl
            .arg(format!("{}{path}", cluster.http(1)))
            .output()
            .unwrap(),
    );
    let (body, status) = text.split_at(text.len() - 3);
    (status.parse().unwrap(), body.to_owned())
}

fn get(cluster: &Cluster, key: &str) -> String {
    send(
        cluster,
        "/v1/fsms/kv/query",
        &[],
        format!("get {key}").as_bytes(),
    )
    .1
}

fn documents(text: &str) -> Vec<Value> {
    let parse = |line| serde_json::from_str(line).unwrap();
    text.lines().map(parse).collect()
}

#[test]
fn lines_give_the_same_answers_however_they_were_saved() {
    let cluster = with_kv();
    let text = "put a caf\u{e9}\n\nget a\ndel a\n";
    let types = ["x-ndjson", "ndjson", "jsonl; charset=utf-8"]
        .iter()
        .cycle();
    for (form, kind) in command_forms(text).iter().zip(types) {
        let file = save(&cluster, form);
        let answers = cluster.coracle_ok(&["apply", "kv", "--lines", &file, "--answers"]);
        assert_eq!(answers, "ok\ncaf\u{e9}\nok\n", "{form:x?}");

        let mut piped = cluster.command(&["apply", "kv", "--lines", "-", "--answers"]);
        let piped = piped.stdin(File::open(&file).unwrap()).output().unwrap();
        assert_eq!(piped.stdout, answers.as_bytes(), "{form:x?}");

        let kind = format!("Content-Type: application/{kind}");
        let answers = documents(&send(&cluster, APPLY, &[&kind], form).1);
        assert_eq!(answers[1]["line"], 3, "{form:x?}");
        assert_eq!(answers[1]["reply"], "caf\u{e9}", "{form:x?}");
        assert_eq!(answers[3], json!({ "answered": 3, "done": true }));
    }
}

#[test]
fn what_is_data_stays_data() {
    let cluster = with_kv();
    let file = save(&cluster, "put a 1\r2\nput b 3\t\t \r\n");
    cluster.coracle_ok(&["apply", "kv", "--lines", &file]);
    assert_eq!([get(&cluster, "a"), get(&cluster, "b")], ["1\r2", "3\t\t "]);

    let lines = ["Content-Type: application/x-ndjson"];
    send(&cluster, APPLY, &lines, b"put b 4 \n");
    assert_eq!(get(&cluster, "b"), "4 ");

    let file = save(&cluster, "put a 3\r4");
    let load = cluster.coracle(&["apply", "kv", "--lines", &file]);
    assert!(!load.status.success() && said(&load).contains("no LF"));
    cluster.coracle_ok(&["apply", "kv", "--lines", &file, "--verbatim"]);
    assert_eq!(get(&cluster, "a"), "3\r4");

    send(&cluster, APPLY, &[], b"put c 1 \r\n2 \r");
    assert_eq!(get(&cluster, "c"), "1 \r\n2 \r");
}

#[test]
fn answers_in_json_name_their_lines_and_those_that_fail() {
    let cluster = with_kv();
    let file = save(&cluster, "put a 1\n\ndel b\nget a\n");
    let options = ["--answers", "--keep-going", "-ojson"];
    let output = cluster.coracle(&[&["apply", "kv", "--lines", &file], &options[..]].concat());
    assert_eq!(output.status.code(), Some(9));
    let answers = documents(&String::from_utf8(output.stdout).unwrap());
    let lines: Vec<_> = answers
        .iter()
        .map(|answer| answer["line"].as_u64())
        .collect();
    assert_eq!(lines, [Some(1), Some(3), Some(4), None]);
    assert_eq!(answers[1]["problem"]["code"], "refused");
    assert_eq!(answers[2]["reply"], "1");
    assert_eq!(answers[3]["count"], 2);
}

#[test]
fn other_bodies_of_text_are_read_in_the_same_way() {
    let cluster = with_kv();
    let keyed = ["Content-Type: application/jsonl", "Idempotency-Key: k"];
    for form in command_forms("put a 1\n") {
        assert_eq!(send(&cluster, APPLY, &keyed, &form), (200, "ok".into()));
    }
    assert_eq!(send(&cluster, APPLY, &keyed, b"put a 1\rput b 2").0, 400);
    for form in forms("{\n\"principal\":\"ann\",\"role\":\"read\"}\n") {
        let (status, body) = send(&cluster, "/v1/access", &[], &form);
        assert!(status < 300, "{body}");
    }
    let fetch = ["Content-Type: text/plain;charset=UTF-8"];
    assert_eq!(send(&cluster, APPLY, &fetch, b"put a 2").0, 200);
    let marked = format!("Authorization: Bearer \u{feff}{TOKEN}");
    assert_eq!(send(&cluster, APPLY, &[&marked], b"get a").1, "2");
}

#[test]
fn a_compressed_body_is_never_committed() {
    let cluster = with_kv();
    let lines = "Content-Type: application/x-ndjson";
    for headers in [
        &["Content-Encoding: gzip"][..],
        &["Content-Encoding: br", lines],
        &["Content-Encoding: identity", "Content-Encoding: zstd"],
        &["Transfer-Encoding: gzip, chunked"],
    ] {
        for path in [
            APPLY,
            "/v1/fsms/k%76/apply",
            "/v1/fsms/kv/query",
            "/v1/access",
        ] {
            let (status, body) = send(&cluster, path, headers, b"put a 1");
            assert_eq!(status, 415, "{path} {headers:?}: {body}");
        }
    }
    let unnamed = b"\x1f\x8b\x08\0\nput a 1\n";
    assert!(send(&cluster, APPLY, &[lines], unnamed).1.contains("gzip"));
    let load = cluster.coracle(&["apply", "kv", "--lines", &save(&cluster, unnamed)]);
    assert!(!load.status.success() && said(&load).contains("gzip"));
    assert!(get(&cluster, "a").contains("no such key"));
    let plain = ["Content-Encoding: Identity"];
    assert_eq!(send(&cluster, APPLY, &plain, b"put a 1").0, 200);
}

#[test]
fn the_variable_is_the_token_or_an_error_and_never_the_context() {
    let cluster = with_kv();
    let reader = cluster.coracle_ok(&["token", "create", "access", "ann", "--role", "read"]);
    let secret = reader.trim();
    let run = |token: &[u8], words: &[&str]| {
        let mut command = cluster.command(words);
        let output = command.env("CORACLE_TOKEN", OsStr::from_bytes(token));
        let output = output.output().unwrap();
        assert!(!said(&output).contains(secret));
        (output.status.code(), said(&output))
    };
    let put = ["apply", "kv", "put", "a", "1"];
    for form in forms(&reader) {
        let (code, said) = run(&by_shell(&form), &put);
        assert!(
            code == Some(4) && said.contains("of ann has only"),
            "{said}"
        );
    }
    let new = cluster.folder().join("new");
    for (token, cause) in [
        (Vec::new(), "empty"),
        (b" \r".to_vec(), "empty"),
        (b"\xff\xfec".to_vec(), "UTF-16"),
        ([secret.as_bytes(), b"\xa0"].concat(), "UTF-8"),
        (reader.repeat(2).into(), "several lines"),
    ] {
        for words in [
            &put[..],
            &["context", "add", "b"],
            &["init", new.to_str().unwrap()],
        ] {
            let (code, said) = run(&token, words);
            assert_eq!(code, Some(2), "{words:?}: {said}");
            assert!(
                said.contains("CORACLE_TOKEN") && said.contains(cause),
                "{said}"
            );
        }
    }
}

#[test]
fn a_node_and_its_clients_read_files_and_variables_from_windows() {
    let mut cluster = Cluster::init(1);
    let folder = cluster.config(1).parent().unwrap().to_owned();
    let contexts = cluster.folder().join("contexts.toml");
    let files = ["coracle.toml", "ca.crt", "ca.key", "node.crt", "node.key"];
    files.iter().for_each(|name| save_again(&folder.join(name)));
    save_again(&contexts);
    let ca = cluster.folder().join("cluster/ca.crt");
    save_again(&ca);
    cluster.start_node_with(1, &[("CORACLE_LOG", "info\r")]);
    cluster.wait_for_leader();

    let with_cr = |path: PathBuf| format!("{}\r", path.display());
    let https = cluster.http(1).replace("http:", "https:");
    let mut list = cluster.command(&["fsm", "list"]);
    list.env_remove("CORACLE_TOKEN");
    list.env("CORACLE_CONTEXTS", with_cr(contexts));
    list.env("CORACLE_CA", with_cr(ca));
    let list = list.env("CORACLE_ENDPOINTS", format!("\u{feff}{https} \r"));
    let list = list.output().unwrap();
    assert!(list.status.success(), "{}", said(&list));

    let ticket = cluster.ticket(MemberRole::Voter);
    let id = cluster.start_joining(&format!("\u{feff}{ticket}\r"));
    cluster.wait_for_role(id, MemberRole::Voter);
}

#[test]
fn a_mistake_in_a_file_is_named_without_the_token_in_it() {
    let cluster = Cluster::init(1);
    let file = save(&cluster, format!("\ncontexts = \"{TOKEN}\"\n"));
    let mut list = cluster.command(&["context", "list"]);
    let listed = list.env("CORACLE_CONTEXTS", &file).output().unwrap();
    assert!(said(&listed).contains("line 2: "));
    for output in [listed, cluster.coracle(&["start", &file])] {
        assert_eq!(output.status.code(), Some(2));
        assert!(said(&output).contains("cra1...") && !said(&output).contains(TOKEN));
    }
    let started = cluster.coracle(&["start", &save(&cluster, b"\n# caf\xe9\n")]);
    assert!(said(&started).contains("line 2 is not UTF-8"));
}

#[test]
fn scripts_are_read_in_the_same_way_and_need_a_step() {
    let cluster = Cluster::init(1);
    let kv = plugin("kv");
    let kv = kv.to_str().unwrap();
    let json = r#"{"text":"a\nb"}"#;
    let script = format!("apply put a {json} \nquery get a\n  = \\x7b\"text\":\"a\\x5cnb\"}}\n");
    cluster.coracle_ok(&["test", kv, "--script", &save(&cluster, utf16(&script))]);

    let empty = cluster.coracle(&["test", kv, "--script", &save(&cluster, "# to do\n")]);
    assert!(!empty.status.success() && said(&empty).contains("has no steps"));

    let typed = save(
        &cluster,
        utf16(&format!("apply put a {json}\nquery get a\n")),
    );
    let shown = cluster.coracle_ok(&["demo", kv, "--exec", &typed]);
    assert_eq!(shown.lines().last(), Some(json));
}
