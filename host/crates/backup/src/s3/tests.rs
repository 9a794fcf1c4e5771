mod proxies;
mod repositories;
mod server;

use std::time::SystemTime;

use futures_util::TryStreamExt as _;
use futures_util::future::join_all;
use object_store::aws::{AmazonS3, AwsAuthorizer, AwsCredential};
use object_store::client::{HttpRequest, HttpRequestBody};
use object_store::{ObjectStore as _, ObjectStoreExt as _};

use self::server::{LISTING, STORED, Server, answer, error, refusal};
use super::retry::MAX_SPURIOUS_RETRIES;
use super::signature::Corrections;
use super::*;

fn variables(pairs: &[(&str, &str)]) -> Variables {
    Variables::new(
        pairs
            .iter()
            .map(|(name, value)| ((*name).into(), (*value).into())),
    )
}

fn builder(
    endpoint: &str,
    more: &[(&str, &str)],
    timeout: Duration,
) -> Result<AmazonS3Builder, Error> {
    let usual = [
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("AWS_ENDPOINT_URL", endpoint),
    ];
    bucket_from_variables(&variables(&[&usual[..], more].concat()), "bucket", timeout)
}

fn store(endpoint: &str, more: &[(&str, &str)]) -> AmazonS3 {
    builder(endpoint, more, OUTAGE_TIMEOUT)
        .unwrap()
        .build()
        .unwrap()
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Put,
    Get,
    List,
    Delete,
}

const STEPS: [Step; 4] = [Step::Put, Step::Get, Step::List, Step::Delete];

async fn run(store: &AmazonS3, step: Step) -> object_store::Result<()> {
    let file = "file".into();
    match step {
        Step::Put => drop(store.put(&file, "data".into()).await?),
        Step::Get => assert_eq!(store.get(&file).await?.bytes().await?, "data"),
        Step::List => assert_eq!(store.list(None).try_collect::<Vec<_>>().await?.len(), 1),
        Step::Delete => store.delete(&file).await?,
    }
    Ok(())
}

async fn complaint(store: &AmazonS3, step: Step) -> String {
    explain(&run(store, step).await.unwrap_err().to_string())
}

async fn succeeds_after(bad: String, step: Step) {
    let its = bad.clone();
    let server = Server::start(move |_, count| (count < 2).then(|| its.clone()));
    let result = run(&store(&server.url(), &[]), step).await;
    assert!(result.is_ok(), "{step:?} after {bad}: {result:?}");
    assert_eq!(server.seen().len(), 3, "{step:?} after {bad}");
}

#[tokio::test]
async fn object_lock_gets_the_checksum_that_it_needs() {
    let server = Server::start(|request, _| {
        let is_bare = request.header("x-amz-checksum-sha256").is_empty();
        is_bare.then(|| refusal(400, "InvalidRequest"))
    });
    run(&store(&server.url(), &[]), Step::Put).await.unwrap();
    let off = [("AWS_REQUEST_CHECKSUM_CALCULATION", "WHEN_REQUIRED")];
    let said = complaint(&store(&server.url(), &off), Step::Put).await;
    assert!(said.contains("InvalidRequest"), "{said}");
}

#[tokio::test]
async fn a_server_that_knows_no_checksums_is_sent_one_only() {
    let unknown = error("InvalidArgument").replace(">no<", ">x-amz-checksum-sha256 is unknown<");
    for bad in [refusal(501, "NotImplemented"), answer(400, "", &unknown)] {
        let server = Server::start(move |request, _| {
            (!request.header("x-amz-checksum-sha256").is_empty()).then(|| bad.clone())
        });
        let store = store(&server.url(), &[]);
        run(&store, Step::Put).await.unwrap();
        run(&store, Step::Put).await.unwrap();
        assert_eq!(server.seen().len(), 3);
    }
}

#[tokio::test]
async fn what_amazons_libraries_repeat_is_repeated() {
    let by_status =
        [408, 429, 500, 502, 503, 504, 509].map(|status| answer(status, "", "<html></html>"));
    let by_code = [
        (400, "RequestTimeout"),
        (400, "Throttling"),
        (400, "ThrottlingException"),
        (400, "KMS.ThrottlingException"),
        (400, "PriorRequestNotComplete"),
        (400, "BadDigest"),
        (400, "XAmzContentSHA256Mismatch"),
        (400, "ExpiredToken"),
        (403, "RequestLimitExceeded"),
        (403, "RequestTimeTooSkewed"),
        (409, "OperationAborted"),
        (503, "SlowDown"),
        (200, "InternalError"),
        (200, "SlowDown"),
    ];
    let by_code = by_code.map(|(status, code)| refusal(status, code));
    let broken = [
        String::new(),
        answer(200, STORED, "data").replace("data", "da"),
    ];
    let all = [&by_status[..], &by_code[..], &broken[..]].concat();
    for step in STEPS {
        join_all(
            all.iter()
                .map(|response| succeeds_after(response.clone(), step)),
        )
        .await;
    }
}

#[tokio::test]
async fn a_result_that_is_cut_is_asked_for_again() {
    let cut = format!("HTTP/1.1 200 OK\r\n\r\n{}", &LISTING[..40]);
    succeeds_after(cut, Step::List).await;
}

/// S3 answers so for each file of which it has something to say.
fn undeleted(code: &str) -> String {
    let row = format!("<Error><Key>file</Key><Code>{code}</Code><Message>no</Message></Error>");
    answer(200, "", &format!("<DeleteResult>{row}</DeleteResult>"))
}

#[tokio::test]
async fn the_remedy_for_a_server_that_deletes_no_batches_works() {
    let server = Server::start(|request, _| match request.line.starts_with("POST") {
        true => Some(refusal(400, "NotImplemented")),
        false => Some(answer(204, "", "")),
    });
    let said = complaint(&store(&server.url(), &[]), Step::Delete).await;
    assert!(said.contains("AWS_DISABLE_BULK_DELETE=true"), "{said}");
    let singly = store(&server.url(), &[("AWS_DISABLE_BULK_DELETE", "true")]);
    run(&singly, Step::Delete).await.unwrap();
}

#[tokio::test]
async fn a_file_that_reads_like_an_error_is_a_file() {
    let server = Server::start(|_, _| Some(answer(200, STORED, &error("InternalError"))));
    let file = store(&server.url(), &[]).get(&"file".into()).await.unwrap();
    assert_eq!(file.bytes().await.unwrap(), error("InternalError"));
}

#[tokio::test]
async fn a_refusal_comes_at_once_and_names_the_right_that_is_missing() {
    let denied = refusal(403, "AccessDenied");
    let named = "User: u is not authorized to perform: kms:Decrypt on resource: r";
    let named = error("AccessDenied").replace(">no<", &format!(">{named}<"));
    for (step, bad, remedy) in [
        (Step::Put, denied.clone(), "s3:PutObject"),
        (Step::Get, denied.clone(), "s3:GetObject"),
        (Step::List, denied.clone(), "permission s3:ListBucket"),
        (Step::Delete, denied, "s3:DeleteObject"),
        (Step::Delete, undeleted("AccessDenied"), "s3:DeleteObject"),
        (Step::Get, answer(403, "", &named), "permission kms:Decrypt"),
        (Step::Get, refusal(403, "InvalidObjectState"), "archived"),
        (Step::Get, answer(403, "", "<p>token</p>"), "a proxy"),
    ] {
        let server = Server::start(move |_, _| Some(bad.clone()));
        let error = run(&store(&server.url(), &[]), step).await.unwrap_err();
        let said = explain(&error.to_string());
        assert!(
            matches!(error, object_store::Error::PermissionDenied { .. }),
            "{error}"
        );
        assert!(said.contains(remedy) && !said.contains("token"), "{said}");
        assert_eq!(server.seen().len(), 1, "{said}");
    }
    let server = Server::start(|_, _| Some(refusal(404, "NoSuchKey")));
    let error = run(&store(&server.url(), &[]), Step::Get).await;
    assert!(matches!(error, Err(object_store::Error::NotFound { .. })));
    assert_eq!(server.seen().len(), 1);
}

#[tokio::test]
async fn tries_end_and_the_last_answer_is_a_failure() {
    let doubted = [(200, "Odd"), (400, "ExpiredToken")].map(async |(status, code)| {
        let server = Server::start(move |_, _| Some(refusal(status, code)));
        let said = complaint(&store(&server.url(), &[]), Step::Put).await;
        assert!(said.contains(code), "{said}");
        assert_eq!(server.seen().len(), MAX_SPURIOUS_RETRIES);
    });
    let busy = async {
        let server = Server::start(|_, _| Some(refusal(503, "SlowDown")));
        let store = builder(&server.url(), &[], Duration::from_secs(1));
        let result = run(&store.unwrap().build().unwrap(), Step::Put).await;
        assert!(result.is_err());
    };
    tokio::join!(join_all(doubted), busy);
}

#[tokio::test]
async fn a_wrong_clock_and_a_wrong_region_are_corrected_once() {
    let tomorrow = SystemTime::now() + Duration::from_secs(24 * 3600);
    let text = |time| humantime::format_rfc3339_seconds(time).to_string();
    let earliest = text(tomorrow - Duration::from_secs(900)).replace(['-', ':'], "");
    let date = format!("date: {}\r\n", httpdate::fmt_http_date(tomorrow));
    let server = Server::start(move |request, _| {
        if request.header("x-amz-date") < earliest.as_str() {
            return Some(answer(403, &date, &error("RequestTimeTooSkewed")));
        }
        let is_right = request.header("authorization").contains("/eu-north-1/s3/");
        let moved = "x-amz-bucket-region: eu-north-1\r\n";
        (!is_right).then(|| answer(301, moved, &error("PermanentRedirect")))
    });
    let store = store(&server.url(), &[]);
    for step in STEPS {
        run(&store, step).await.unwrap();
    }
    assert_eq!(server.seen().len(), STEPS.len() + 2);
}

#[tokio::test]
async fn a_redirection_is_followed_but_never_out_of_tls() {
    let other = Server::start(|_, _| None);
    let target = format!("{}/bucket/file", other.url());
    let location = format!("location: {target}\r\n");
    let first = Server::start(move |_, _| Some(answer(307, &location, "")));
    run(&store(&first.url(), &[]), Step::Put).await.unwrap();
    assert_eq!(other.seen()[0].header("host"), other.address);

    let moved = http::Response::builder()
        .status(307)
        .header("location", target);
    let moved = moved.body("".into()).unwrap();
    let from = "https://s3.example/bucket/file".parse().unwrap();
    assert_eq!(retry::redirection(&from, &moved), None);
}

#[tokio::test]
async fn expired_credentials_are_fetched_again_and_past_any_proxy() {
    let source = Server::start(|_, count| {
        let json = format!(
            r#"{{"AccessKeyId": "id{count}", "SecretAccessKey": "s", "Token": "t{count}", "Expiration": "2200-01-01T00:00:00Z"}}"#
        );
        Some(answer(200, "", &json))
    });
    let server = Server::start(|request, _| {
        let is_old = request.header("x-amz-security-token") == "t0";
        is_old.then(|| refusal(400, "ExpiredToken"))
    });
    let token = tempfile::NamedTempFile::new().unwrap();
    let (from, url) = (source.url(), server.url());
    let more = [
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_SECRET_ACCESS_KEY", ""),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &from),
        (
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
            token.path().to_str().unwrap(),
        ),
        ("HTTP_PROXY", &url),
    ];
    let store = store(&url, &more);
    run(&store, Step::Put).await.unwrap();
    run(&store, Step::Get).await.unwrap();
    let seen = server.seen();
    assert_eq!((source.seen().len(), seen.len()), (2, 3));
    assert!(seen[1].header("authorization").contains("Credential=id1/"));
}

fn signed_by_the_library(url: &str) -> (HttpRequest, AwsCredential) {
    let credential = AwsCredential {
        key_id: "id".into(),
        secret_key: "se/cr+et".into(),
        token: Some("token".into()),
    };
    let request = http::Request::put(url).header("x-amz-meta-boat", " a  coracle");
    let body = HttpRequestBody::from(b"data".to_vec());
    let mut request = request.header("content-length", 4).body(body).unwrap();
    let library = AwsAuthorizer::new(&credential, "s3", "us-east-1");
    library.try_authorize(&mut request, None).unwrap();
    (request, credential)
}

#[test]
fn a_signature_is_the_one_that_the_library_makes() {
    for url in [
        "https://s3.example/bucket/a%2Bb%3Dc/%C3%A4",
        "https://s3.example:443/bucket?delete",
        "http://[::1]:9000/bucket?prefix=a+b%2F*%7E&list-type=2&continuation-token=x%2B%3D",
    ] {
        let (theirs, credential) = signed_by_the_library(url);
        let (mut ours, time) = (theirs.clone(), theirs.headers()["x-amz-date"].to_str());
        signature::sign(&mut ours, &credential, "us-east-1", time.unwrap()).unwrap();
        assert_eq!(
            ours.headers()["authorization"],
            theirs.headers()["authorization"]
        );
    }
}

#[test]
fn a_bucket_of_another_region_is_sought_at_that_regions_host() {
    let (mut request, credential) = signed_by_the_library("https://s3.us-east-1.amazonaws.com/b/f");
    let named = "<Error><Region>eu-north-1</Region></Error>";
    let refusal = http::Response::builder().status(400).body(named.into());
    let better = Corrections::default().after(&request, &refusal.unwrap());
    better.unwrap().sign_again(&mut request, &credential);
    assert_eq!(request.uri(), "https://s3.eu-north-1.amazonaws.com/b/f");
}

#[test]
fn an_endpoint_needs_its_scheme_and_tls_its_authorities() {
    let error = builder("s3.example:9000", &[], OUTAGE_TIMEOUT).unwrap_err();
    assert!(matches!(error, Error::Endpoint("AWS_ENDPOINT_URL")));
    let error = builder(
        "https://s3.example",
        &[("AWS_CA_BUNDLE", "/dev/null")],
        OUTAGE_TIMEOUT,
    );
    assert!(matches!(error, Err(Error::NoRoots(_))));
}

#[tokio::test]
async fn an_endpoint_may_offer_only_tls_1_2_or_only_tls_1_3() {
    for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
        let server = Server::with_tls_version(version, |_, _| None);
        let authority = server.authority.path().to_str().unwrap();
        let store = store(
            &format!("https://{}", server.address),
            &[("AWS_CA_BUNDLE", authority)],
        );
        run(&store, Step::Put).await.unwrap();
        assert_eq!(server.seen()[0].line, "PUT /bucket/file");
    }
}
