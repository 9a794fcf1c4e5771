//! What a repository makes of the answers of servers.

use std::net::TcpListener;
use std::time::Duration;

use futures_util::TryStreamExt as _;

use super::server::{STORED, Server, answer, refusal};
use super::{builder, undeleted};
use crate::s3::OUTAGE_TIMEOUT;
use crate::store::{BACKUPS, CHUNKS, FileMetadata, Store};
use crate::{Error, Location, Pruning, Repository};

fn store_at(endpoint: &str, timeout: Duration) -> Store {
    let location: Location = "s3://bucket/prod".parse().unwrap();
    let bucket = builder(endpoint, &[], timeout).unwrap();
    Store::in_bucket(&location, bucket, "prod").unwrap()
}

fn store(server: &Server) -> Store {
    store_at(&server.url(), OUTAGE_TIMEOUT)
}

async fn list(server: &Server, below: &str) -> Result<Vec<String>, Error> {
    let store = store(server);
    let files: Vec<FileMetadata> = store.list(below).try_collect().await?;
    Ok(files.into_iter().map(|file| file.path).collect())
}

fn page(more: &str, paths: &[&str]) -> String {
    let rest = "<Size>4</Size><LastModified>2026-01-01T00:00:00.000Z</LastModified>";
    let row = |key: &&str| format!("<Contents><Key>prod/{key}</Key>{rest}</Contents>");
    let rows = String::from_iter(paths.iter().map(row));
    let body = format!("<ListBucketResult>{more}{rows}</ListBucketResult>");
    answer(200, "", &body)
}

#[tokio::test]
async fn keys_that_are_no_paths_do_not_fail_a_listing() {
    let (keys, wanted): (Vec<&str>, Vec<&str>) = [
        ("chunks/", "chunks"),
        ("chunks//a", "chunks/%2F/a"),
        ("chunks/a//", "chunks/a/%2F"),
        ("chunks/./../a", "chunks/%2E/%2E%2E/a"),
        ("chunks/Icon&#xD;", "chunks/Icon%26%23xD%3B"),
        ("chunks/a\tb", "chunks/a%09b"),
        ("chunks/a&amp;b&#39;s.txt", "chunks/a&b's.txt"),
    ]
    .into_iter()
    .unzip();
    let server = Server::start(move |_, _| Some(page("", &keys)));
    assert_eq!(list(&server, CHUNKS).await.unwrap(), wanted);
}

#[tokio::test]
async fn nothing_is_pruned_while_a_manifest_has_a_key_that_is_no_path() {
    let server = Server::start(|request, _| {
        Some(if request.line.contains("prefix=prod%2Fbackups") {
            page("", &["backups/yearly//1.backup"])
        } else if request.line.contains("list-type") {
            page("", &[])
        } else {
            refusal(404, "NoSuchKey")
        })
    });
    let repository = Repository::new(store(&server), None);
    assert!(repository.survey().await.unwrap().backups.is_empty());
    let refused = repository.remove(Pruning::DryRun, &|_| Vec::new()).await;
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("yearly/%2F/1.backup"), "{refused}");
}

#[tokio::test]
async fn an_answer_that_hides_files_is_no_listing() {
    // A server that knows only the first version of listings answers so.
    let cut = page("<IsTruncated>true</IsTruncated>", &["backups/1.backup"]);
    let cases = [
        (cut, "ListObjectsV2"),
        (
            answer(200, "", "<html>Log in</html>"),
            "not a complete bucket listing",
        ),
        (
            answer(200, "", "<ListAllMyBucketsResult/>"),
            "not a complete",
        ),
    ];
    let refusals = cases.map(async |(bad, words): (String, &'static str)| {
        let server = Server::start(move |_, _| Some(bad.clone()));
        let refused = list(&server, BACKUPS).await.unwrap_err().to_string();
        assert!(refused.contains(words), "{refused}");
    });
    futures_util::future::join_all(refusals).await;

    let more = "<IsTruncated>true</IsTruncated><NextContinuationToken>2</NextContinuationToken>";
    let server = Server::start(move |_, count| match count {
        0 => Some(page(more, &[])),
        _ => Some(page("<IsTruncated>false</IsTruncated>", &["backups/2"])),
    });
    assert_eq!(list(&server, BACKUPS).await.unwrap(), ["backups/2"]);
}

#[tokio::test]
async fn the_files_of_a_batch_that_is_not_wholly_done_are_deleted_one_by_one() {
    let unknown = answer(404, "", "");
    for bad in [undeleted("InternalError"), undeleted("NoSuchKey"), unknown] {
        let server = Server::start(move |request, _| {
            Some(match request.line.as_str() {
                "DELETE /bucket/prod/gone" => refusal(404, "NoSuchKey"),
                "DELETE /bucket/prod/there" => answer(204, "", ""),
                _ => bad.clone(),
            })
        });
        let paths = vec!["gone".to_owned(), "there".to_owned()];
        store(&server).delete(paths).await.unwrap();
        let mut lines = Vec::from_iter(server.seen().into_iter().map(|request| request.line));
        lines.sort();
        let wanted = [
            "DELETE /bucket/prod/gone",
            "DELETE /bucket/prod/there",
            "POST /bucket?delete",
        ];
        assert_eq!(lines, wanted);
    }
}

#[tokio::test]
async fn a_deletion_ends_with_its_batch_or_fails_with_the_reason() {
    let delete = async |answer: Option<String>| {
        let server = Server::start(move |_, _| answer.clone());
        let deleted = store(&server).delete(vec!["file".to_owned()]).await;
        assert_eq!(server.seen().len(), 1);
        deleted
    };
    delete(None).await.unwrap();
    let denied = delete(Some(undeleted("AccessDenied"))).await;
    assert!(matches!(denied, Err(Error::MayNotDelete(_))), "{denied:?}");
    let lost = delete(Some(refusal(404, "NoSuchBucket"))).await;
    assert!(matches!(lost, Err(Error::Store { .. })), "{lost:?}");
}

#[tokio::test]
async fn a_file_may_come_without_its_length() {
    let head = format!("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n{STORED}\r\n");
    let server = Server::start(move |_, _| Some(format!("{head}2\r\nda\r\n2\r\nta\r\n0\r\n\r\n")));
    assert_eq!(store(&server).get("file", 4).await.unwrap(), "data");
}

#[tokio::test]
async fn a_file_whose_key_of_kms_is_gone_is_unreadable_by_itself() {
    for code in ["KMS.DisabledException", "KMS.KMSInvalidStateException"] {
        let server = Server::start(move |_, _| Some(refusal(400, code)));
        let read = store(&server).get("file", 4).await;
        assert!(matches!(read, Err(Error::Unreadable { .. })), "{read:?}");
    }
}

#[tokio::test]
async fn a_file_of_any_number_of_pieces_arrives_whole() {
    // The server compares the checksum.
    let server = Server::start(|_, _| None);
    for length in [0_u32, 1, 16 << 10, 100_000] {
        let bytes = Vec::from_iter((0..length).map(|offset| (offset % 251) as u8));
        store(&server).put("file", bytes).await.unwrap();
    }
    assert_eq!(server.seen().len(), 4);
}

#[tokio::test]
async fn a_server_that_says_nothing_is_given_up() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let store = store_at(&url, Duration::from_millis(50));
    let refused = store.get("file", 4).await.unwrap_err().to_string();
    assert!(refused.contains("timed out"), "{refused}");
}
