//! Fuzzes the link, webhook and answer data that comes from users, peers and files.

use bytes::Bytes;
use coracle_contract::{Callback, MessageAnswer, MessageOutcome, answered_link};
use coracle_driver::directory::{HookHost, HookSecret, HookUrl};
use coracle_driver::fsm::fuzzing;
use coracle_fuzz::{Tape, damaged, input, within};
use serde_json::{Map, Value};

const SLACK: usize = 64 << 10;

/// The values in a golden file of the driver.
pub(crate) fn golden(name: &str) -> Vec<Vec<u8>> {
    let path = format!(
        "{}/../../host/crates/driver/golden/{name}.hex",
        env!("CARGO_MANIFEST_DIR")
    );
    let text = std::fs::read_to_string(path).expect("a golden file");
    let value = |(_, digits): (&str, &str)| {
        let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).expect("two digits");
        (0..digits.len()).step_by(2).map(byte).collect()
    };
    text.lines()
        .filter_map(|line| line.split_once(' '))
        .map(value)
        .collect()
}

/// A delivery, and each kind of entry.
pub(crate) fn payloads() -> Vec<Vec<u8>> {
    let mut all = golden("payload-messages.v1");
    // Kind, version, time and seed.
    let head = all[1][..42].to_vec();
    all.extend(
        golden("link-entries.v1")
            .iter()
            .map(|entry| [&head, &entry[1..]].concat()),
    );
    all
}

#[test]
fn restored_links() {
    let (records, payloads) = (golden("link-records.v1"), payloads());
    assert!(fuzzing::run_links(&records, &[]), "the seed is sound");
    fuzz!(10_000, 300, |tape: &[u8]| {
        let mut tape = Tape::new(tape);
        let vary = |tape: &mut Tape<'_>, seed: &Vec<u8>| match tape.byte() % 8 {
            1 => damaged(tape, seed.clone()),
            _ => seed.clone(),
        };
        let records = Vec::from_iter(records.iter().map(|record| vary(&mut tape, record)));
        let entries = [(); 12].map(|()| {
            let seed = tape.pick(&payloads);
            Bytes::from(vary(&mut tape, seed))
        });
        fuzzing::run_links(&records, &entries);
    });
}

#[test]
fn answers() {
    let seeds = [
        &br#"{"a":[1,"\u00e9\ud83d"]}"#[..],
        br#"1},"n":9,"x":{"y":"""#,
    ]
    .map(Vec::from);
    let callback = Callback {
        command: br#"refund {"n":5}"#.into(),
        takes_success: true,
    };
    fuzz!(10_000, 100, |tape: &[u8]| {
        let bytes = input(&mut Tape::new(tape), &seeds);
        for answer in [
            MessageAnswer::ok(&bytes),
            MessageAnswer::because(MessageOutcome::Refused, &bytes),
            MessageAnswer::of_response(MessageOutcome::Ok, 200, &bytes),
        ] {
            let timer = callback.timer("out", "msg_1", &answer);
            assert_eq!(answered_link(&timer), Some("out"));
            let all: Map<String, Value> =
                serde_json::from_slice(&timer["refund".len()..]).expect("it is JSON");
            assert!(
                all.len() == 2 && all["n"] == 5,
                "no receiver changes an argument"
            );
        }
    });
}

#[test]
fn hooks() {
    let seeds = [
        "https://a.example:8443/b?c=d",
        "http://[::1]:80/",
        "a.example:443",
        "[::1]:80",
        "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
    ]
    .map(Vec::from);
    fuzz!(20_000, 100, |tape: &[u8]| {
        let text = String::from_utf8_lossy(&input(&mut Tape::new(tape), &seeds)).into_owned();
        let (url, _, host) = within(SLACK + 16 * text.len(), || {
            (
                text.parse::<HookUrl>(),
                text.parse::<HookSecret>(),
                text.parse::<HookHost>(),
            )
        });
        if let Ok(url) = url {
            let shown = url.to_string().replacen("://", "", 1);
            assert!(
                !shown.contains(['/', '?', '@']),
                "it shows no secret: {shown}"
            );
        }
        if let Ok(host) = host {
            assert_eq!(host.to_string().parse().ok(), Some(host), "it comes back");
        }
    });
}
