use std::fs;
use std::io::{self, BufReader, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::SystemTime;

use super::packs::{COSTLY_MICROS, MIN_PACK_BYTES, SCOPE_CAPACITY};
use super::*;
use crate::secret::Secret;

fn open(folder: &Path, tenant: &str) -> Packs {
    Packs::open(folder, &Secret([1; 32]), tenant.as_bytes(), u64::MAX)
}

fn function(byte: u8, micros: u32) -> Function {
    let code = vec![byte; MIN_PACK_BYTES as usize];
    Function { micros, code }
}

/// Leaves one pack with these functions.
fn compile(folder: &Path, tenant: &str, bytes: &[u8], micros: u32) {
    let packs = open(folder, tenant);
    for byte in bytes {
        packs.put(&[*byte; 32], &function(*byte, micros));
    }
    packs.keep().unwrap();
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn a_tenant_gets_nothing_of_another_even_from_a_renamed_pack() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [acme, other] = folders.each_ref().map(tempfile::TempDir::path);
    compile(acme, "acme", &[1, 2], 7);
    assert_eq!(open(acme, "acme").get(&[2; 32]), Some(function(2, 7)));
    assert_eq!(open(acme, "other").get(&[2; 32]), None);

    compile(other, "other", &[2], 7);
    fs::copy(&files(acme)[0], &files(other)[0]).unwrap();
    assert_eq!(open(other, "other").get(&[2; 32]), None);
}

#[test]
fn a_pack_that_is_changed_or_cut_gives_nothing() {
    let folder = tempfile::tempdir().unwrap();
    compile(folder.path(), "", &[1], 7);
    let path = files(folder.path()).remove(0);
    let sound = fs::read(&path).unwrap();
    for at in (0..4).chain(MIN_PACK_BYTES as usize - 1..sound.len()) {
        let mut changed = sound.clone();
        changed[at] ^= 0x81;
        for damaged in [&changed, &sound[..at]] {
            fs::write(&path, damaged).unwrap();
            assert!(open(folder.path(), "").get(&[1; 32]).is_none(), "{at}");
        }
    }
}

#[test]
fn a_failed_compilation_or_a_nearly_full_disk_leaves_no_file() {
    let folder = tempfile::tempdir().unwrap();
    open(folder.path(), "").put(&[1; 32], &function(1, 7));
    let packs = Packs::open(folder.path(), &Secret([1; 32]), b"", 1 << 30);
    packs.put(&[1; 32], &function(1, 7));
    packs.keep().unwrap();
    assert_eq!(files(folder.path()).len(), 0);
}

#[test]
fn what_a_killed_compilation_has_left_goes_with_a_later_one() {
    let folder = tempfile::tempdir().unwrap();
    std::mem::forget(open(folder.path(), "killed"));
    drop(open(folder.path(), ""));
    let draft = fs::File::open(&files(folder.path())[0]).unwrap();
    draft
        .set_modified(SystemTime::now() - Duration::from_hours(1))
        .unwrap();
    drop(open(folder.path(), ""));
    assert_eq!(files(folder.path()).len(), 0);
}

#[test]
fn a_busy_tenant_pushes_out_only_its_own_unused_packs() {
    let folder = tempfile::tempdir().unwrap();
    compile(folder.path(), "quiet", &[0], 7);
    compile(folder.path(), "busy", &[0], 7);
    for byte in 1..=SCOPE_CAPACITY.files as u8 + 2 {
        let packs = open(folder.path(), "busy");
        assert!(packs.get(&[0; 32]).is_some(), "{byte}");
        packs.put(&[byte; 32], &function(byte, 7));
        packs.keep().unwrap();
    }
    assert_eq!(files(folder.path()).len(), SCOPE_CAPACITY.files + 1);
    assert!(open(folder.path(), "quiet").get(&[0; 32]).is_some());
}

#[test]
fn costly_functions_come_only_as_they_were_compiled_together() {
    let folder = tempfile::tempdir().unwrap();
    compile(folder.path(), "", &[1, 2], COSTLY_MICROS);
    compile(folder.path(), "", &[3], COSTLY_MICROS);
    compile(folder.path(), "", &[4], 7);
    let packs = open(folder.path(), "");
    let found = [1, 2, 3, 4].map(|byte| packs.get(&[byte; 32]).is_some());
    assert_eq!(found, [true, true, false, true]);
}

#[test]
fn libraries_come_from_any_number_of_packs() {
    let folder = tempfile::tempdir().unwrap();
    let keys = [b"a", b"b"].map(|module| library_key(module));
    for key in &keys {
        let packs = open(folder.path(), "");
        packs.put(key, &function(1, COSTLY_MICROS));
        packs.keep().unwrap();
    }
    let packs = open(folder.path(), "");
    assert!(keys.iter().all(|key| packs.get(key).is_some()));
}

#[test]
fn a_compiler_is_charged_for_each_function_that_it_is_given() {
    let folder = tempfile::tempdir().unwrap();
    compile(folder.path(), "", &[1], 3_600_000_000);
    let (requests, mut to_node) = io::pipe().unwrap();
    let (from_node, mut replies) = io::pipe().unwrap();
    let compiler = thread::spawn(move || {
        let pipe = Pipe::new(from_node, to_node.try_clone().unwrap());
        let functions = Functions::new(Arc::new(pipe));
        let found = [1, 1, 2].map(|byte| functions.get(&[byte; 32]).map(|code| code[0]));
        assert_eq!(found, [Some(1), Some(1), None]);
        assert!(functions.insert(&[2; 32], function(2, 0).code));
        to_node.write_all(b"\0the answer").unwrap();
        functions.uncached_cpu_time()
    });
    let (packs, mut requests) = (open(folder.path(), ""), BufReader::new(requests));
    serve(&packs, &mut requests, &mut replies).unwrap();
    let mut answer = Vec::new();
    requests.read_to_end(&mut answer).unwrap();
    packs.keep().unwrap();

    assert_eq!(answer, b"\0the answer");
    assert!(compiler.join().unwrap() >= Duration::from_hours(2));
    assert!(open(folder.path(), "").get(&[2; 32]).is_some());
}

#[test]
fn a_request_that_is_cut_or_too_long_is_an_error() {
    let folder = tempfile::tempdir().unwrap();
    let packs = open(folder.path(), "");
    let mut request = Vec::new();
    Pipe::new(io::empty(), &mut request).put(&[1; 32], &function(1, 7));
    let error = |mut bytes: &[u8]| serve(&packs, &mut bytes, &mut io::sink()).unwrap_err();
    for length in 1..50 {
        assert_eq!(
            error(&request[..length]).kind(),
            io::ErrorKind::UnexpectedEof
        );
    }
    request[37..41].fill(0xff);
    assert_eq!(error(&request).kind(), io::ErrorKind::InvalidData);
}
