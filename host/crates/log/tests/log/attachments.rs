//! Which plugins and images the log names, and which of them a restart needs.

use coracle_contract::{Digest, Limits, MachineSpec};
use coracle_doubles::disk::MemoryDisk;
use coracle_driver::payload::{Attachment, Body, encode_host};
use coracle_driver::{Log, Write, WriteKind};
use coracle_log::Reader;
use coracle_proto::{Entry, Index, LogId, Term};

use crate::fixture::{PLUGIN, append, compact, entry, floor, hosted, install, open, remove, write};

const OLD: Attachment = Attachment::Plugin(PLUGIN);
const NEW: Attachment = Attachment::Plugin(Digest([4; 32]));
const IMAGE: Attachment = Attachment::Image(Digest([5; 32]));

/// An entry that names this.
fn naming(term: Term, index: Index, attachment: Attachment) -> Entry {
    let host_entry = match attachment {
        Attachment::Plugin(plugin) => Body::Activate(MachineSpec {
            plugin,
            config: Vec::new(),
            limits: Limits::default(),
            contract: "0.1.0".into(),
            epoch: 1,
        }),
        Attachment::Image(image) => Body::Restore {
            image,
            fresh: false,
            fills_indexes: false,
        },
    };
    Entry {
        payload: encode_host(0, [0; 32], &host_entry),
        ..entry(term, index, 0)
    }
}

fn needs(reader: &Reader) -> Vec<Attachment> {
    let all = reader.attachments().into_iter();
    all.filter_map(|(attachment, needed)| needed.then_some(attachment))
        .collect()
}

#[test]
fn what_entries_name_is_needed_until_the_floor_names_a_snapshot_above_them() {
    let disk = MemoryDisk::new();
    let (mut store, reader) = hosted(&disk);
    let entries = vec![
        naming(1, 1, NEW),
        entry(1, 2, 10),
        naming(1, 3, IMAGE),
        entry(1, 4, 10),
    ];
    store.commit(&[append(1, entries)]).unwrap();
    assert_eq!(needs(&reader), [NEW, IMAGE], "committed or not");

    store.commit(&[compact(1, 1, 2)]).unwrap();
    assert_eq!(needs(&reader), [OLD, IMAGE]);
    drop(store);
    let (mut store, reader, _) = open(&disk).unwrap();
    assert_eq!(needs(&reader), [OLD, IMAGE], "after a restart");

    store.commit(&[compact(1, 1, 3)]).unwrap();
    assert_eq!(needs(&reader), [OLD]);
    store.commit(&[remove(1)]).unwrap();
    assert_eq!(needs(&reader), []);
}

#[test]
fn entries_that_are_kept_below_the_snapshot_need_nothing() {
    let (mut store, reader) = hosted(&MemoryDisk::new());
    let entries = vec![entry(1, 1, 10), naming(1, 2, NEW), entry(1, 3, 10)];
    store.commit(&[append(1, entries)]).unwrap();
    let mut floor = floor(1, 3);
    floor.last = LogId { term: 1, index: 1 };
    let lift: Write = write(1, WriteKind::Compact { floor });
    store.commit(&[lift]).unwrap();
    let all: Vec<_> = reader.attachments().into_iter().collect();
    assert_eq!(all, [(OLD, true), (NEW, false)]);
}

#[test]
fn an_entry_that_was_replaced_needs_nothing() {
    let (mut store, reader) = hosted(&MemoryDisk::new());
    let entries = vec![entry(1, 1, 10), naming(1, 2, NEW), naming(1, 3, IMAGE)];
    store.commit(&[append(1, entries)]).unwrap();
    store.commit(&[append(1, vec![entry(2, 3, 10)])]).unwrap();
    assert_eq!(needs(&reader), [NEW]);
    store.commit(&[install(1, 2, 9)]).unwrap();
    assert_eq!(needs(&reader), [OLD]);
}
