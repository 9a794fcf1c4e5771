//! Entry points for `tests/fuzz`: the decoders that no other crate may use.

use bytes::Bytes;
use coracle_contract::{Digest, Environment, Limits, MachineSpec};
use coracle_proto::{Configuration, GroupId, LogId, NodeId};

use super::chain::Chain;
use super::header::{SessionSummary, SnapshotHeader};
use super::host_state::HostState;
use super::key_archive::{ArchivedKey, KeyArchive};
use super::keys::{KeyedOutcome, body_digest};
use super::label::Label;
use super::sessions::Sessions;
use super::state_file::{SessionSection, read_label, read_sessions, write_sessions};
use super::verdict::Verdict;
use crate::links::Links;
use crate::payload::{Body, decode};
use crate::task::Outcome;
use crate::{Section, Sequence, SnapshotError, SnapshotReader, SnapshotWriter};

/// The sessions or the pages of a snapshot, in memory.
#[derive(Debug, Default)]
struct Memory {
    bytes: Bytes,
    written: Vec<u8>,
}

impl SnapshotReader for Memory {
    fn header(&self) -> &[u8] {
        &[]
    }

    fn read(&mut self, section: Section, max: usize) -> Result<Vec<u8>, SnapshotError> {
        if section == Section::State {
            return Ok(Vec::new());
        }
        let len = max.min(self.bytes.len());
        Ok(self.bytes.split_to(len).to_vec())
    }

    fn file_len(&self) -> u64 {
        self.bytes.len() as u64
    }

    fn read_raw(&mut self, _: u64, _: &mut [u8]) -> Result<(), SnapshotError> {
        Ok(())
    }
}

impl SnapshotWriter for Memory {
    fn write(&mut self, _: Section, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.written.extend_from_slice(bytes);
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<Digest, SnapshotError> {
        Ok(Digest([0; 32]))
    }
}

/// Encodes a snapshot header with every field set.
pub fn snapshot_header(is_image: bool) -> Vec<u8> {
    let mut chain = Chain::new();
    for index in 1..=600 {
        chain.push(index, &[], None);
    }
    let header = SnapshotHeader {
        rows: None,
        version: Default::default(),
        keys: Default::default(),
        group: GroupId(3),
        last: LogId {
            term: 2,
            index: 600,
        },
        configuration: Configuration::initial([1, 2, 3].map(NodeId)),
        environment: Environment {
            index: 600,
            time: 7,
            seed: [9; 32],
        },
        spec: MachineSpec {
            plugin: Digest([3; 32]),
            config: vec![("a".into(), "1".into())],
            limits: Limits::default(),
            contract: "0.1.0".into(),
            epoch: 1,
        },
        sessions: SessionSummary { commands: 5 },
        chain,
        skipped: 500,
        image: is_image.then(|| super::ImageSummary {
            digest: Digest([5; 32]),
            outline: vec![1, 2, 3],
            has_state: true,
            layers: 2,
            pages: 300,
        }),
    };
    header.encode()
}

/// The section of a table with these replies.
pub fn sessions(replies: &[Vec<u8>]) -> Vec<u8> {
    let mut table = Sessions::default();
    for (index, reply) in (1..).zip(replies) {
        let mut key = [0; 16];
        key[..8].copy_from_slice(&u64::to_le_bytes(index));
        let sequence = Sequence {
            session: key,
            since: 0,
            first: 0,
            acknowledged: 0,
            strict: false,
        };
        let verdict = Verdict::Applied(Outcome::Ok(reply.clone()));
        table.advance(sequence, LogId { term: 2, index }, &[verdict]);
        table.keys.insert(
            KeyedOutcome {
                key,
                body: body_digest(reply),
                position: LogId { term: 2, index },
                outcome: Outcome::Ok(reply.clone()),
            },
            Default::default(),
        );
    }
    let label = Label {
        fsm: "shop/stock".into(),
        cluster: "blue".into(),
        plugin: Some(("kv".into(), "1.2.3".into())),
    };
    written(&(table, None), Some(label))
}

/// Uses `bytes` as the value of an archived key, and as the ages of an upload's keys.
fn use_as_archive(bytes: &[u8]) -> Option<()> {
    let _malformed = postcard::from_bytes::<ArchivedKey>(bytes);
    let mut archive = KeyArchive::of(&postcard::from_bytes(bytes).ok()?, Default::default())?;
    for (key, stamp) in [(1, 0), (2, u64::MAX)] {
        archive.advance((2, stamp), &Limits::default(), 1);
        let value = ArchivedKey::new(&body_digest(bytes), LogId::default(), Outcome::Done);
        archive.take([key; 16], &value);
    }
    Some(())
}

/// Decodes a sessions section and re-encodes it.
pub fn read(section: Bytes) -> Option<Vec<u8>> {
    use_as_archive(&section);
    let reader = || Memory {
        bytes: section.clone(),
        written: Vec::new(),
    };
    let label = read_label(&mut reader()).ok()?;
    let table = read_sessions(&mut reader()).ok()?.ok()?;
    Some(written(&table, label))
}

fn written((sessions, host_state): &SessionSection, label: Option<Label>) -> Vec<u8> {
    let mut writer = Memory::default();
    match write_sessions(&mut writer, (sessions, host_state.as_ref()), label) {
        Ok(()) => writer.written,
        Err(_) => Vec::new(),
    }
}

/// Takes the records of a file in, and applies these entries to its links. Returns false if a restore would refuse it.
pub fn run_links(records: &[Vec<u8>], payloads: &[Bytes]) -> bool {
    let mut host_state = HostState::default();
    let records = records
        .iter()
        .filter_map(|bytes| postcard::from_bytes(bytes).ok());
    records.for_each(|record| host_state.restore(record));
    let Some(mut links) = host_state.links().filter(|links| links.is_sound()).cloned() else {
        return false;
    };
    for (index, payload) in (1..).zip(payloads) {
        match decode(payload).map(|payload| payload.body) {
            Ok(Body::Link(entry)) => drop(links.apply(LogId { term: 2, index }, &entry)),
            Ok(Body::Commands(batch)) => {
                if let Some(header) = batch
                    .delivery()
                    .filter(|header| links.admit(header).is_ok())
                {
                    links.receive(header, std::iter::repeat(Outcome::Skipped));
                }
            }
            _ => links.replace(LogId { term: 2, index }, &Links::default()),
        }
    }
    let mut again = Links::default();
    for record in links.records() {
        let bytes = postcard::to_stdvec(&record).expect("plain data encodes");
        again.restore(postcard::from_bytes(&bytes).expect("a record"));
    }
    assert_eq!(again, links, "they come back");
    true
}

/// How many pages these bytes give before they end or turn out to be malformed.
pub fn read_pages(bytes: Bytes) -> usize {
    use coracle_contract::Pages as _;
    let written = Vec::new();
    let mut file = Memory { bytes, written };
    let mut pages = super::image_file::PageSource::new(&mut file);
    std::iter::from_fn(|| pages.next().ok()?.map(drop)).count()
}

/// The section with all pages of an image.
pub fn pages(image: &dyn coracle_contract::Image) -> Vec<u8> {
    let (mut file, all) = (Memory::default(), image.changed_since(Default::default()));
    super::image_file::write_pages(&mut file, image, &all, &mut || {}).expect("memory has room");
    file.written
}

/// Compares two states written by a guest.
pub fn compare(first: &[u8], second: &[u8]) -> super::Finding {
    super::round_trip::trip::compare(first, second)
}
