//! The TypeScript library in Chromium, on a page whose origin the nodes allow and on one whose origin they do not.

use std::fs;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::MetadataExt as _;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use coracle_it::{Cluster, TOKEN};
use serde_json::{Value, json};

use crate::installed::{Language, succeed};
use crate::nodes::{self, IDS, Process};

/// The timeout for a browser to start and run a page.
const PATIENCE: Duration = Duration::from_secs(120);

/// A page's report. The page continues when the connection is dropped.
type Told = (Value, TcpStream);

/// Serves the page, the installed package and the settings of its client.
fn serve(listener: TcpListener, settings: Value) -> Receiver<Told> {
    let (tell, told) = mpsc::channel();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let (settings, tell) = (settings.to_string(), tell.clone());
            // A browser opens connections in advance, which it may never use.
            std::thread::spawn(move || answer(stream, settings, &tell));
        }
    });
    told
}

fn answer(mut stream: TcpStream, settings: String, tell: &Sender<Told>) -> io::Result<()> {
    let mut reader = BufReader::new(&stream);
    let lines = (&mut reader).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let path = head.first().and_then(|line| line.split(' ').nth(1));
    let folder = Language::TypeScript.folder();
    let (kind, body) = match path.unwrap_or_default() {
        "/" => ("text/html", fs::read_to_string(folder.join("page.html"))?),
        "/crowd" => ("text/html", fs::read_to_string(folder.join("crowd.html"))?),
        "/settings" => ("application/json", settings),
        "/told" => {
            let mut lengths = head
                .iter()
                .filter_map(|line| line.strip_prefix("Content-Length: "));
            let length = lengths.find_map(|length| length.parse().ok()).unwrap_or(0);
            let seen = serde_json::from_reader(reader.take(length))?;
            stream.write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")?;
            return tell.send((seen, stream)).map_err(io::Error::other);
        }
        path => {
            let name = path.rsplit('/').next().unwrap_or(path);
            let file = folder.join("node_modules/coracle-client/dist").join(name);
            ("text/javascript", fs::read_to_string(file)?)
        }
    };
    let head = format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: {kind}");
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes())
}

/// The digest of the public key that a node shows to clients, by which Chromium can be told to trust it.
fn key_digest(cluster: &Cluster, id: u64) -> String {
    const SCRIPT: &str = "openssl s_client -connect \"$0\" | openssl x509 -pubkey -noout \
        | openssl pkey -pubin -outform der | openssl dgst -sha256 -binary | openssl base64";
    let (_, address) = cluster.addresses(id);
    let digest = succeed(Command::new("sh").args(["-c", SCRIPT, &address]));
    digest.trim().to_owned()
}

fn open(cluster: &Cluster, host: &str, port: u16) -> Process {
    let keys = IDS.map(|id| key_digest(cluster, id)).join(",");
    let profile = cluster.folder().join(host);
    let mut command = Command::new("chromium");
    command
        .args(["--headless", "--disable-gpu", "--no-first-run"])
        .args(["--disable-background-networking", "--disable-quic"])
        .arg("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1")
        .arg(format!("--ignore-certificate-errors-spki-list={keys}"))
        .arg(format!("--user-data-dir={}", profile.display()));
    // As root, Chromium starts only with this option.
    if fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0) {
        command.arg("--no-sandbox");
    }
    command.args([
        "--remote-debugging-port=0",
        &format!("http://{host}:{port}/"),
    ]);
    let command = command.stdout(Stdio::null()).stderr(Stdio::null());
    Process(command.spawn().expect("chromium starts"))
}

#[test]
fn a_page_of_an_allowed_origin_calls_waits_and_watches_through_a_kill_and_no_other_page_does() {
    if Command::new("chromium").arg("--version").output().is_err() {
        return coracle_it::skip("there is no chromium here");
    }
    if !Language::TypeScript.is_here() {
        return;
    }
    Language::TypeScript.folder();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("an address").port();
    let mut cluster = Cluster::init(3);
    for id in IDS {
        let rest = fs::read_to_string(cluster.config(id)).expect("init wrote it");
        let allowed = format!("allowed_origins = [\"http://localhost:{port}\"]\n");
        fs::write(cluster.config(id), allowed + &rest).expect("it can be changed");
    }
    nodes::restart(&mut cluster);
    cluster.create_fsm("probe", "probe", &[]);
    let endpoints = IDS.map(|id| nodes::https(&cluster, id));
    let settings = json!({"endpoints": endpoints, "plain": cluster.http(2), "token": TOKEN, "timeoutMs": 15_000});
    let told = serve(listener, settings);
    let next = || told.recv_timeout(PATIENCE).expect("the page tells");

    let stranger = open(&cluster, "127.0.0.1", port);
    let failed = json!({"name": "NotApplied", "code": "no-answer"});
    assert_eq!(next().0["failed"], failed);
    drop(stranger);

    let _browser = open(&cluster, "localhost", port);
    let (seen, held) = next();
    assert_eq!(seen, json!({"total": 0}));
    cluster.kill(1);
    drop(held);
    let totals: Vec<u64> = (1..=600).collect();
    let expected = json!({
        "totals": totals,
        "events": totals,
        "waited": 600,
        "refused": {"name": "Refused", "code": "refused", "reason": "no"},
        "badCall": {"name": "BadCall", "code": "bad-call"},
    });
    assert_eq!(next().0, expected);
    // It has gone on to the page `crowd`, which has no TLS and so only six connections.
    assert_eq!(next().0, json!({"watched": 28, "woken": 14}));
}
