//! A bucket with rules that the real server of these tests lacks: it archives files, and may refuse to delete.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;

use coracle_it::{Cluster, TOKEN, binary};

use super::store::outcome;
use super::{add_notebooks, note};
use crate::backups::schedule::run_once;
use crate::backups::{by, has, json, ok};

const PLACE: &str = "s3://bucket/prod";

/// The files by their keys, each with whether it is archived. All have one time, so no lock ever grows stale.
type Files = Arc<Mutex<BTreeMap<String, (Vec<u8>, bool)>>>;

struct Bucket {
    url: String,
    files: Files,
}

impl Bucket {
    /// Starts a server that refuses every deletion.
    fn start() -> Self {
        let (listener, files) = (TcpListener::bind("127.0.0.1:0").unwrap(), Files::default());
        let (url, shared) = (
            format!("http://{}", listener.local_addr().unwrap()),
            Arc::clone(&files),
        );
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let files = Arc::clone(&shared);
                thread::spawn(move || serve(&stream, &files));
            }
        });
        Self { url, files }
    }

    fn introduce<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        let names = [
            "AWS_ACCESS_KEY_ID",
            "AWS_SECRET_ACCESS_KEY",
            "AWS_ENDPOINT_URL",
            "NO_PROXY",
        ];
        command.envs(names.into_iter().zip(["dummy", "dummy", &self.url, "*"]))
    }

    fn run(&self, cluster: &Cluster, line: &str) -> Result<String, String> {
        let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
        outcome(self.introduce(&mut command).output().unwrap())
    }

    fn archive_chunks(&self) {
        for (key, (_, is_archived)) in self.files.lock().unwrap().iter_mut() {
            *is_archived = key.contains("/chunks/");
        }
    }
}

/// Answers one request.
fn serve(mut stream: &TcpStream, files: &Files) -> Option<()> {
    let mut reader = BufReader::new(stream);
    let head: Vec<_> = (&mut reader)
        .lines()
        .map_while(|result| result.ok().filter(|line| !line.is_empty()))
        .collect();
    let length = head
        .iter()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body).ok()?;
    let (method, target) = head
        .first()?
        .strip_suffix(" HTTP/1.1")?
        .split_once(" /bucket")?;
    let (status, body) = answer(
        method,
        &target.trim_start_matches('/').replace("%2F", "/"),
        body,
        files,
    );
    let more = "ETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\nConnection: close";
    write!(
        stream,
        "HTTP/1.1 {status} So\r\nContent-Length: {}\r\n{more}\r\n\r\n",
        body.len()
    )
    .ok()?;
    stream.write_all(&body).ok()
}

fn answer(method: &str, key: &str, body: Vec<u8>, files: &Files) -> (u16, Vec<u8>) {
    let refuse = |status, code| {
        (
            status,
            format!("<Error><Code>{code}</Code></Error>").into_bytes(),
        )
    };
    let mut files = files.lock().unwrap();
    match (method, key.split_once("prefix="), files.get(key)) {
        ("PUT", ..) => {
            files.insert(key.to_owned(), (body, false));
            (200, Vec::new())
        }
        ("GET", Some((_, rest)), _) => {
            let all = files
                .iter()
                .filter(|file| file.0.starts_with(rest.split('&').next().unwrap()));
            let rows = Vec::from_iter(all.map(|(key, (bytes, _))| {
                let (size, time) = (
                    bytes.len(),
                    "<LastModified>2026-01-01T00:00:00.000Z</LastModified>",
                );
                format!("<Contents><Key>{key}</Key><Size>{size}</Size>{time}</Contents>")
            }));
            (
                200,
                format!("<ListBucketResult>{}</ListBucketResult>", rows.concat()).into_bytes(),
            )
        }
        ("GET", _, Some((_, true))) => refuse(403, "InvalidObjectState"),
        ("GET", _, Some((bytes, false))) => (200, bytes.clone()),
        ("GET", _, None) => refuse(404, "NoSuchKey"),
        _ => refuse(403, "AccessDenied"),
    }
}

#[test]
fn a_key_that_may_not_delete_backs_up_and_archived_chunks_are_written_again() {
    let (bucket, mut cluster) = (Bucket::start(), Cluster::init(1));
    let mut node = Command::new(binary());
    node.stderr(File::create(cluster.log_path(1)).unwrap());
    cluster.start_node_by(1, bucket.introduce(&mut node));
    cluster.wait_for_leader();
    add_notebooks(&cluster);
    // Only the first backup has to decide about encryption.
    let undecided = bucket.run(&cluster, &format!("backup {PLACE}"));
    has(&undecided.unwrap_err(), "needs a key");
    let undecided = format!("backup schedule {PLACE}");
    has(&by(&cluster, TOKEN, &undecided, 1), "needs a key");
    let first = bucket
        .run(&cluster, &format!("backup {PLACE} --no-encryption"))
        .unwrap();

    bucket.archive_chunks();
    note(&cluster, "kayak");
    bucket.run(&cluster, &format!("backup {PLACE}")).unwrap();
    bucket
        .run(&cluster, &format!("backup verify {PLACE}"))
        .unwrap();
    let hurt = bucket
        .run(&cluster, &format!("backup verify {PLACE} --all"))
        .unwrap_err();
    has(&hurt, &format!("1 of 2, the last of them {}", first.trim()));

    assert_eq!(run_once(&cluster, &format!("{PLACE} --keep 1")).error, None);
    bucket.archive_chunks();
    assert_eq!(run_once(&cluster, "--now").error, None);
    assert_eq!(json(&cluster, "backup status")["may_not_delete"], true);
    has(&ok(&cluster, "health"), "prunes nothing");
    bucket
        .run(&cluster, &format!("backup verify {PLACE}"))
        .unwrap();
    has(
        &bucket
            .run(&cluster, &format!("backup prune {PLACE} --keep 1"))
            .unwrap_err(),
        "may not delete",
    );
}
