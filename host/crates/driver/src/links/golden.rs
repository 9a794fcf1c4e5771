//! Golden bytes of links: their entries, their link requests, and their records in a snapshot.

use bytes::Bytes;
use coracle_contract::{Callback, Environment, Message, MessageAnswer, MessageOutcome};
use coracle_golden::{check, check_variants};
use coracle_proto::{GroupId, LogId};
use serde::{Serialize, de::DeserializeOwned};
use serde_bytes::ByteBuf;

use super::*;
use crate::payload::{Body, decode, encode_host};
use crate::task::Outcome;

fn sender() -> Sender {
    Sender {
        fsm: "bank".into(),
        link: "savings".into(),
    }
}

fn span() -> Span {
    Span {
        first: 300,
        before: u64::MAX,
        digests: vec![5, 70_000],
    }
}

fn accept() -> Accept {
    Accept {
        sender: sender(),
        generation: 7,
        span: span(),
        is_forced: true,
    }
}

pub(crate) fn header() -> DeliveryHeader {
    DeliveryHeader {
        sender: sender(),
        generation: 7,
        acknowledged: 299,
        span: span(),
    }
}

pub(crate) fn delivery(header: DeliveryHeader, count: usize) -> LinkRequest {
    LinkRequest::Delivery {
        header,
        commands: vec![ByteBuf::from("deposit {}"); count],
    }
}

fn open(link: &str, receiver: Receiver, resumption: Resumption) -> LinkEntry {
    let route = Route {
        generation: 7,
        receiver,
        queue_bytes: 1 << 20,
        resumption,
        seen: 200,
    };
    LinkEntry::Open {
        link: link.into(),
        route,
    }
}

fn answers() -> Vec<MessageAnswer> {
    vec![
        MessageAnswer::ok(b"[1]"),
        MessageAnswer::of_response(MessageOutcome::Refused, 402, b"declined"),
        MessageAnswer::because(MessageOutcome::Failed, "trap"),
        MessageAnswer::because(MessageOutcome::Unknown, "gone"),
        MessageAnswer::ok(b"no JSON"),
    ]
}

fn entries() -> Vec<LinkEntry> {
    let (link, generation) = (|| "savings".to_owned(), 7);
    let receipts = (300..).zip(answers()).map(|(number, answer)| Receipt {
        number,
        digest: 70_000,
        answer,
    });
    vec![
        open("savings", Receiver::Fsm(GroupId(9)), Resumption::Exact),
        LinkEntry::Accept(accept()),
        LinkEntry::Accepted {
            link: link(),
            generation,
            is_exact: true,
        },
        LinkEntry::Receipts {
            link: link(),
            generation,
            term: 2,
            receipts: receipts.collect(),
        },
        LinkEntry::Acknowledge {
            sender: sender(),
            generation,
            below: 300,
        },
        LinkEntry::Hold {
            link: link(),
            generation,
            first: 300,
        },
        LinkEntry::HoldAll,
        LinkEntry::Close {
            link: link(),
            generation,
        },
        LinkEntry::End {
            sender: sender(),
            generation,
        },
        LinkEntry::Retry { link: link() },
        LinkEntry::DropAnswers { link: link() },
        LinkEntry::CloseIfEmpty {
            link: link(),
            generation,
        },
    ]
}

/// The byte before each stands for the version of what contains it.
fn check_all<T: std::fmt::Debug + Serialize + DeserializeOwned>(file: &str, values: Vec<T>) {
    let encode = |value: &T| postcard::to_stdvec(&(1u8, value)).unwrap();
    check_variants(file, values, encode, |bytes| {
        postcard::from_bytes(&bytes[1..])
    });
}

/// Links with a record of each kind, and a queue in each state.
pub(crate) fn some_links() -> Links {
    let (mut links, position) = (
        Links::default(),
        LogId {
            term: 2,
            index: 300,
        },
    );
    let (fsm, hook) = (
        Receiver::Fsm(GroupId(9)),
        Receiver::Hook { is_ordered: false },
    );
    let gone = || Sender {
        fsm: "gone".into(),
        ..sender()
    };
    for entry in [
        open("a", fsm, Resumption::Exact),
        LinkEntry::HoldAll,
        open("b", fsm, Resumption::Exact),
        LinkEntry::Hold {
            link: "b".into(),
            generation: 7,
            first: 0,
        },
        open("c", fsm, Resumption::Exact),
        open("d", hook, Resumption::Exact),
        LinkEntry::Accept(accept()),
        LinkEntry::Accept(Accept {
            sender: gone(),
            ..accept()
        }),
        LinkEntry::End {
            sender: gone(),
            generation: 7,
        },
    ] {
        links.apply(position, &entry);
    }
    let entry = Environment {
        index: 301,
        time: 1_700_000_000_000_000_000,
        seed: [9; 32],
    };
    for callback in [
        None,
        Some(Callback {
            command: b"refund {}".into(),
            takes_success: true,
        }),
    ] {
        links.send(
            &entry,
            &Message {
                link: "d".into(),
                command: "charge {}".into(),
                callback,
            },
        );
    }
    links.enter_term(3);
    links.mark_full("d");
    links.receive(&header(), [Outcome::Ok(b"5".into())].into_iter());
    links
}

/// Checks a file that has only the variants of an earlier release.
fn check_entries(file: &str, entries: Vec<LinkEntry>) {
    let names = "Open Accept Accepted Receipts Acknowledge Hold HoldAll Close End Retry DropAnswers CloseIfEmpty \
         OpenHook SetPolicy PrepareRewind PriorityReceipts";
    check(
        file,
        &Vec::from_iter(names.split(' ').zip(entries)),
        |entry| postcard::to_stdvec(&(1u8, entry)).unwrap(),
        |bytes| postcard::from_bytes(&bytes[1..]).unwrap(),
    );
}

#[test]
fn entries_and_parcels_have_their_golden_bytes() {
    check_entries("golden/link-entries.v1.hex", entries());
    let acknowledge = LinkRequest::Acknowledge {
        sender: sender(),
        generation: 7,
        below: 300,
    };
    check_all(
        "golden/parcels.v1.hex",
        vec![
            LinkRequest::Accept(accept()),
            delivery(header(), 2),
            acknowledge,
        ],
    );
    let replies = vec![
        LinkResponse::Accepted { is_exact: true },
        LinkResponse::Answers(answers()),
        LinkResponse::Rejected,
    ];
    check_all("golden/parcel-replies.v1.hex", replies);
}

#[test]
fn the_payloads_of_the_feature_messages_have_their_golden_bytes() {
    let hook = |is_ordered, resumption| {
        Body::Link(open("billing", Receiver::Hook { is_ordered }, resumption))
    };
    check(
        "golden/payload-messages.v1.hex",
        &[
            ("delivery", delivery(header(), 2).into_body().unwrap()),
            ("resend", hook(false, Resumption::Resend)),
            ("give-up", hook(true, Resumption::GiveUp)),
        ],
        |body| encode_host(0x0102, [9; 32], body).to_vec(),
        |bytes| decode(&Bytes::copy_from_slice(bytes)).unwrap().body,
    );
}

#[test]
fn a_delivery_with_priority_has_its_golden_bytes() {
    let body = delivery(header(), 2).into_body().unwrap();
    check(
        "golden/payload-priority.v1.hex",
        &[("delivery", body.with_priority())],
        |body| encode_host(0x0102, [9; 32], body).to_vec(),
        |bytes| decode(&Bytes::copy_from_slice(bytes)).unwrap().body,
    );
}

#[test]
fn a_malformed_delivery_makes_no_entry() {
    for (fsm, digests, commands) in [
        ("bank", 0, 0),
        ("bank", 2, 1),
        ("bank", 257, 257),
        ("a/b", 1, 1),
    ] {
        let mut header = header();
        (header.sender.fsm, header.span.digests) = (fsm.into(), vec![0; digests]);
        assert!(delivery(header, commands).into_body().is_err());
    }
}

#[test]
fn records_that_no_node_writes_are_not_sound() {
    let links = some_links();
    assert!(links.is_sound());
    let queue = links.outgoing("d").unwrap();
    let message = Queued::clone(queue.message(0).unwrap());
    let mut with_gap = queue.clone();
    (with_gap.is_hook, with_gap.sent) = (false, 3);
    for records in [
        vec![LinkRecord::Message("d".into(), 2, message)],
        vec![LinkRecord::Outgoing("d".into(), with_gap)],
        vec![LinkRecord::Outgoing("\"".into(), queue.clone())],
        vec![LinkRecord::Kept(sender(), 0, Outcome::Done); DELIVERY_WINDOW],
    ] {
        let mut forged = links.clone();
        records
            .into_iter()
            .for_each(|record| forged.restore(record));
        assert!(!forged.is_sound());
    }
}

#[test]
fn delivery_policies_have_their_golden_bytes() {
    let window = WindowChange {
        term: 3,
        version: 0,
        size: 512,
        doubtful: vec![1, 300],
    };
    let changes = vec![
        PolicyChange::RetryNotFound { millis: 900_000 },
        PolicyChange::DeferIncoming(true),
        PolicyChange::Window(window),
    ];
    check_all("golden/link-policy-changes.v1.hex", changes.clone());
    let set = |change| LinkEntry::SetPolicy {
        link: "d".into(),
        generation: 7,
        change,
    };
    let LinkEntry::Open { link, route } =
        open("d", Receiver::Hook { is_ordered: false }, Resumption::Exact)
    else {
        unreachable!()
    };
    let added = vec![
        LinkEntry::OpenHook {
            link,
            route,
            retry_not_found_ms: 900_000,
        },
        set(changes[0].clone()),
        LinkEntry::PrepareRewind,
    ];
    let mut all = [entries(), added].concat();
    check_entries("golden/link-entries.v2.hex", all.clone());
    all.push(LinkEntry::PriorityReceipts {
        link: "d".into(),
        generation: 7,
        term: 2,
        receipts: Vec::new(),
        wakes_commands: true,
        founders: vec![coracle_proto::NodeId(3)],
    });
    check_entries("golden/link-entries.v3.hex", all.clone());
    all.push(LinkEntry::WakeCommands { link: "d".into() });
    check_all("golden/link-entries.v4.hex", all);

    let mut links = some_links();
    assert!(!links.needs_progress());
    for entry in changes
        .into_iter()
        .map(set)
        .chain([LinkEntry::PrepareRewind])
    {
        links.apply(
            LogId {
                term: 3,
                index: 400,
            },
            &entry,
        );
    }
    assert!(links.needs_progress());
    let records = links
        .records()
        .filter(|record| matches!(record, LinkRecord::Policy(..) | LinkRecord::RewindPrepared));
    check(
        "golden/link-records.v2.hex",
        &Vec::from_iter(["policy", "rewind-prepared"].into_iter().zip(records)),
        |record| postcard::to_stdvec(record).unwrap(),
        |bytes| postcard::from_bytes(bytes).unwrap(),
    );
}
