//! Fuzzing entry points for the requests that nodes forward to each other. Each decoder returns its input re-encoded.

use std::collections::BTreeMap;

use bytes::Bytes;
use coracle_contract::{Digest, Limits};
use coracle_driver::operations::{AbortReason, Obstacle};
use coracle_proto::{GroupId, LogId, NodeId};

use super::configurator::parse_changes;
use super::reconciler::address_book::fuzzing as book;
use super::rpc::bulk::{Bulk, FetchedSnapshot, LinkedLengths};
use super::rpc::reply::CallReply;
use super::rpc::wire::{decode_result, encode_result};
use super::rpc::{Call, Failure, FailureKind, Redacted, request};
use super::settings::fuzzing as settings;
use crate::config::Config;
use crate::join::wire::{self, Admission, Fields, Refused, Request};

/// One call of most kinds.
pub fn calls() -> Vec<Vec<u8>> {
    let digest = Digest([7; 32]);
    let calls = [
        Call::Apply(request::Apply {
            group: GroupId(7),
            key: Some([3; 16]),
            caller: Some("shop/till".into()),
            body: Bytes::from_static(b"put a 1"),
        }),
        Call::Query(request::Query {
            group: GroupId(7),
            min_index: 9,
            caller: None,
            body: Bytes::from_static(b"get a"),
        }),
        Call::CreateFsm(request::CreateFsm {
            name: "kv".into(),
            plugin: digest,
            config: BTreeMap::from([("a".into(), "b".into())]),
            limits: Limits::default(),
        }),
        Call::Join(request::Join {
            proof: [1; 32],
            fields: vec![1, 2, 3],
            exporter: Redacted(vec![2; 32]),
        }),
        Call::Restore(request::Restore {
            group: GroupId(1),
            image: digest,
            fresh: true,
        }),
        Call::Transfer(request::Transfer {
            group: GroupId(1),
            to: Some(NodeId(2)),
        }),
        Call::Configure(request::Configure {
            set: BTreeMap::from([("raft.heartbeat_ms".into(), "5".into())]),
        }),
    ];
    calls.iter().map(|call| call.encode().to_vec()).collect()
}

/// Reads a call.
pub fn read_call(bytes: &[u8]) -> Option<Vec<u8>> {
    let call = Call::decode(&Bytes::copy_from_slice(bytes)).ok()?;
    Some(call.encode().to_vec())
}

/// Reads the value that a call gives a setting, and applies it. Whether it could be.
pub fn read_setting(key: &str, json: &str, config: &Config) -> bool {
    let wanted = parse_changes(&BTreeMap::from([(key.to_owned(), json.to_owned())]));
    let changes = wanted.map(|wanted| wanted.into_iter().collect::<Vec<_>>());
    changes.is_ok_and(|changes| {
        let mut changes = changes.into_iter();
        changes
            .all(|(key, value)| value.is_none_or(|value| config.with_setting(&key, &value).is_ok()))
    })
}

/// A file of settings that were changed at run time.
pub fn changed_settings() -> Vec<u8> {
    settings::file()
}

/// Reads such a file and puts it on top of a configuration.
pub fn read_changed_settings(bytes: &[u8], config: &Config) -> Option<(Vec<u8>, Config)> {
    settings::read(bytes, config)
}

/// Reads the end of an audit trail, and returns the number of its last record.
pub fn read_audit_trail(bytes: &[u8]) -> Option<u64> {
    super::security::audit::number_at(bytes)
}

/// A file with the addresses of nodes.
pub fn addresses() -> Vec<u8> {
    book::file()
}

/// Nodes, and where they are.
pub type Addresses = Vec<(NodeId, Vec<coracle_transport::Address>)>;

/// Reads such a file: whom a node connects to, and the file as it would be written again.
pub fn read_addresses(bytes: &[u8], config: &Config) -> Option<(Addresses, Vec<u8>)> {
    book::read(bytes, config)
}

/// One answer of most kinds.
pub fn answers() -> Vec<Vec<u8>> {
    let admission = Admission {
        node: 4,
        certificate: "c".into(),
        authority: "a".into(),
        cluster: "prod".into(),
        members: vec![(1, "q".into(), "h".into())],
    };
    let results = [
        Ok(CallReply::Applied {
            index: 9,
            reply: vec![1; 20],
            replayed: true,
            term: 3,
        }),
        Ok(CallReply::At { index: 9 }),
        Ok(CallReply::Health {
            json: r#"{"unwilling":true,"troubles":{"9":"behind"},"leaderless":[9]}"#.into(),
        }),
        Ok(CallReply::Admitted(admission)),
        Ok(CallReply::AuthorityKey(Redacted(vec![1; 9]))),
        Err(Failure::unknown("a reason")),
        Err(FailureKind::Refused {
            reply: b"no".to_vec(),
        }
        .into()),
    ];
    let encoded = results.iter().map(|result| encode_result(result).to_vec());
    encoded.collect()
}

/// Reads an answer.
pub fn read_answer(bytes: &[u8]) -> Vec<u8> {
    let _ = super::deploy::migrations::intent::Intent::decode(bytes);
    let obstacle = Obstacle::Rejected {
        message: String::new(),
        detail: bytes.to_vec(),
    };
    let _ = Failure::from(&AbortReason::Refused {
        fsm: String::new(),
        obstacle,
    });
    let answer = decode_result(bytes);
    if let Ok(CallReply::Health { json }) = &answer {
        let _ = serde_json::from_str::<coracle_client::UpgradeStatus>(json);
        let _ = serde_json::from_str::<super::health::Report>(json);
        let _ = serde_json::from_str::<super::observe::stats::Counted>(json);
        let _ = serde_json::from_str::<super::observe::slow::Timings>(json);
        let _ = serde_json::from_str::<Vec<coracle_client::SlowCommand>>(json);
        let _ = serde_json::from_str::<Option<coracle_driver::rollback::trials::TrialResult>>(json);
        let _ = serde_json::from_str::<coracle_driver::placement::NodeReport>(json);
        let _ = serde_json::from_str::<Option<coracle_driver::recovery::Survivor>>(json);
        let _ = serde_json::from_str::<BTreeMap<u64, coracle_proto::Term>>(json);
        let _ = serde_json::from_str::<Vec<coracle_proto::Index>>(json);
    }
    encode_result(&answer).to_vec()
}

/// One header of a bulk stream of every kind, and a description.
pub fn bulks() -> Vec<Vec<u8>> {
    let digest = Digest([7; 32]);
    let last = LogId { term: 2, index: 9 };
    let bulks = [
        Bulk::Plugin { digest },
        Bulk::Newest {
            group: 3,
            at_least: 9,
        },
        Bulk::Image { digest },
    ];
    let mut all: Vec<Vec<u8>> = bulks.iter().map(|bulk| bulk.encode().to_vec()).collect();
    all.push(FetchedSnapshot::new(last, digest).encode().to_vec());
    all
}

/// Reads a header of a bulk stream, and a description.
pub fn read_bulk(bytes: &[u8]) -> (Option<Vec<u8>>, Option<Vec<u8>>) {
    LinkedLengths::behind::<Bulk>(bytes);
    LinkedLengths::behind::<FetchedSnapshot>(bytes);
    (
        Bulk::decode(bytes).ok().map(|bulk| bulk.encode().to_vec()),
        FetchedSnapshot::decode(bytes)
            .ok()
            .map(|given| given.encode().to_vec()),
    )
}

/// A request to join, and both answers.
pub fn joins() -> Vec<Vec<u8>> {
    let fields = Fields {
        token: 7,
        name: Some("n".into()),
        quic: "127.0.0.1:1".into(),
        http: "127.0.0.1:2".into(),
        csr: vec![1, 2, 3],
        version: "0".into(),
        features: Some(["tokenless".to_owned()].into()),
    };
    let refused = Refused {
        message: "no".into(),
        again: true,
    };
    vec![
        Request::prove(&fields, &[1; 32], &[2; 32]).encode(),
        wire::encode_answer(&Err(refused)),
    ]
}

/// Decodes a join request, and also returns whether its proof would be accepted.
pub fn read_join(bytes: &[u8]) -> Option<(Vec<u8>, bool)> {
    let request = Request::decode(bytes).ok()?;
    let _ = request.fields();
    Some((request.encode(), request.is_proven(&[1; 32], &[2; 32])))
}

/// Decodes a join response.
pub fn read_join_answer(bytes: &[u8]) -> Option<Vec<u8>> {
    let answer = wire::decode_answer(bytes).ok()?;
    Some(wire::encode_answer(&answer))
}

/// Returns true if the bytes decode as a bootstrap request, response or settings.
pub fn is_of_bootstrap(bytes: &[u8]) -> bool {
    use crate::bootstrap::wire::{Answer, Question, decode};
    let settings = crate::bootstrap::Settings::new(&String::from_utf8_lossy(bytes));
    decode::<Question>(bytes).is_some() | decode::<Answer>(bytes).is_some() | settings.is_ok()
}

/// Whether this is a piece of a backup, a key, a location in S3, or a manifest with or without its first line.
pub fn is_of_a_backup(bytes: &[u8]) -> bool {
    use coracle_backup::{Hash, Key, Location, Manifest};
    let (text, head) = (String::from_utf8_lossy(bytes), Hash::of(bytes));
    let summed = [format!("coracle-backup 1 {head}\n").as_bytes(), bytes].concat();
    let is_manifest = |bytes| Manifest::decode(bytes, None, "id", "file").is_ok();
    matches!(
        crate::backup::pieces::decode(&mut bytes.into()),
        Ok(Some(_))
    ) | matches!(text.parse(), Ok(Location::S3 { .. }))
        | text.parse::<Key>().is_ok()
        | is_manifest(bytes)
        | is_manifest(&summed)
}

/// The JSON of a manifest.
pub fn manifest() -> Vec<u8> {
    let (mut manifest, hash) = (
        coracle_backup::Manifest::default(),
        coracle_backup::Hash([7; 32]),
    );
    manifest.plugins.insert(hash, vec![hash]);
    manifest.inventory.tokens.entry(hash).or_default();
    serde_json::to_vec(&manifest).expect("plain data encodes")
}

/// Whether this is the file of a quarantine or of skips, or the report of a bundle.
pub fn tells_of_divergence(bytes: &[u8]) -> bool {
    serde_json::from_slice::<coracle_driver::divergence::Quarantine>(bytes).is_ok()
        || serde_json::from_slice::<crate::bundle::Report>(bytes).is_ok()
        || super::artifacts::skip_holds::decode(bytes, tokio::time::Instant::now()).is_ok()
}
