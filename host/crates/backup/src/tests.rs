//! Repositories in folders, through what their users call.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use futures_util::TryStreamExt as _;

use crate::*;

const FIRST: &str = "20260101T000000.000Z-0001";
const SECOND: &str = "20260102T000000.000Z-0002";

fn key(digit: &str) -> Option<Key> {
    Some(digit.repeat(64).parse().unwrap())
}

fn at(folder: &Path) -> Location {
    Location::Folder(folder.to_owned())
}

async fn begin(repository: &Repository, chunks: &[&str]) -> (Writer, Manifest) {
    let begun = Writer::surveying(repository, ReadBack::Little).await;
    let (mut writer, mut ids) = (begun.unwrap().0, Vec::new());
    for chunk in chunks {
        ids.push(
            writer
                .add(chunk.to_string().into(), Packing::Compress)
                .await
                .unwrap(),
        );
    }
    let plugins = [(Hash([0; 32]), ids)].into();
    (
        writer,
        Manifest {
            plugins,
            ..Manifest::default()
        },
    )
}

async fn back_up(repository: &Repository, id: &str, chunks: &[&str]) -> u64 {
    let (writer, manifest) = begin(repository, chunks).await;
    writer.commit(id, &manifest).await.unwrap()
}

/// Leaves the files of a backup that was killed just before it wrote its manifest.
async fn interrupt(repository: &Repository, folder: &Path) {
    back_up(repository, "cut", &["boat"]).await;
    fs::remove_file(folder.join("backups/cut.backup")).unwrap();
    fs::remove_file(folder.join("published/cut.chunks")).unwrap();
}

async fn missing(repository: &Repository) -> Vec<String> {
    repository
        .survey()
        .await
        .unwrap()
        .missing()
        .cloned()
        .collect()
}

async fn read(repository: &Repository, id: &str) -> Result<String, Error> {
    let ids = repository.manifest(id).await?.chunks().collect();
    let chunks: Vec<_> = repository.chunks(ids).try_collect().await?;
    Ok(String::from_utf8(chunks.concat()).unwrap())
}

async fn remove(repository: &Repository, ids: &[&str]) -> Result<Pruned, Error> {
    let ids = Vec::from_iter(ids.iter().map(|id| id.to_string()));
    repository.remove(Pruning::Real, &|_| ids.clone()).await
}

fn chunk_files(folder: &Path) -> Vec<PathBuf> {
    let within = |folder: PathBuf| {
        fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap().path())
    };
    within(folder.join("chunks")).flat_map(within).collect()
}

fn age(file: &Path, seconds: u64) {
    let time = SystemTime::now() - Duration::from_secs(seconds);
    File::open(file).unwrap().set_modified(time).unwrap();
}

#[tokio::test]
async fn every_changed_or_missing_byte_is_refused_by_the_name_of_its_file() {
    for key in [None, key("1")] {
        let folder = tempfile::tempdir().unwrap();
        let repository = Repository::create(&at(folder.path()), key).await.unwrap();
        back_up(&repository, "1", &["boat"]).await;
        for file in [
            folder.path().join("backups/1.backup"),
            chunk_files(folder.path()).remove(0),
        ] {
            let whole = fs::read(&file).unwrap();
            for at in 0..whole.len() {
                let mut changed = whole.clone();
                changed[at] ^= 1;
                for bytes in [&changed, &whole[..at]] {
                    fs::write(&file, bytes).unwrap();
                    let error = read(&repository, "1").await.unwrap_err();
                    assert!(
                        matches!(&error, Error::Damaged { file: named, .. } if Path::new(named) == file),
                        "{error}"
                    );
                }
            }
            fs::write(&file, whole).unwrap();
        }
        assert_eq!(read(&repository, "1").await.unwrap(), "boat");
    }
}

#[tokio::test]
async fn a_repository_opens_only_with_its_own_key_or_with_none() {
    let (sealed, plain) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let repository = Repository::create(&at(sealed.path()), key("1"))
        .await
        .unwrap();
    Repository::create(&at(plain.path()), None).await.unwrap();
    let open = async |folder: &Path, key| Repository::create(&at(folder), key).await.unwrap_err();
    assert!(matches!(
        open(sealed.path(), None).await,
        Error::KeyNeeded(_)
    ));
    assert!(matches!(
        open(sealed.path(), key("2")).await,
        Error::WrongKey(_)
    ));
    assert!(matches!(
        open(plain.path(), key("1")).await,
        Error::NotEncrypted(_)
    ));

    back_up(&repository, "1", &["boat"]).await;
    assert!(!chunk_files(sealed.path())[0].ends_with(Hash::of(b"boat").to_string()));
    let backups = sealed.path().join("backups");
    fs::copy(backups.join("1.backup"), backups.join("2.backup")).unwrap();
    assert!(matches!(
        read(&repository, "2").await,
        Err(Error::Damaged { .. })
    ));
}

#[tokio::test]
async fn only_chunks_that_are_new_or_cut_short_are_written() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    let first = back_up(&repository, "1", &["boat", "boat"]).await;
    assert_eq!(
        back_up(&repository, "2", &["boat", "boat"]).await,
        first - 5
    );
    fs::write(&chunk_files(folder.path())[0], "").unwrap();
    assert_eq!(back_up(&repository, "3", &["boat", "boat"]).await, first);
    assert_eq!(read(&repository, "1").await.unwrap(), "boatboat");
}

#[tokio::test]
async fn a_prune_keeps_what_any_backup_may_need() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    back_up(&repository, "1", &["shared", "old"]).await;
    back_up(&repository, "2", &["shared", "new"]).await;
    back_up(&repository, FIRST, &["orphan"]).await;
    let unreadable = folder.path().join(format!("backups/{FIRST}.backup"));
    fs::write(&unreadable, "coracle-backup 4\n").unwrap();
    assert!(
        matches!(remove(&repository, &["1"]).await, Err(Error::Unknown { id, .. }) if id == FIRST)
    );

    fs::write(&unreadable, "cut").unwrap();
    fs::write(folder.path().join("backups/notes.backup"), "stray").unwrap();
    let dry = repository
        .remove(Pruning::DryRun, &|_| vec!["1".into()])
        .await
        .unwrap();
    assert_eq!((dry.kept, dry.freed_bytes), (1, 4));
    assert_eq!(read(&repository, "1").await.unwrap(), "sharedold");
    assert_eq!(remove(&repository, &["1"]).await.unwrap(), dry);
    assert_eq!(remove(&repository, &[FIRST]).await.unwrap().freed_bytes, 7);
    assert_eq!(read(&repository, "2").await.unwrap(), "sharednew");
}

#[tokio::test]
async fn what_a_killed_run_has_left_goes_unless_a_backup_is_under_way() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    back_up(&repository, "0", &[]).await;
    interrupt(&repository, folder.path()).await;
    let chunk = chunk_files(folder.path()).remove(0);
    let drafts = [
        format!("{}#1", chunk.display()).into(),
        folder.path().join("backups/1.backup#2"),
    ];
    let others = folder.path().join("notes#1");
    drafts
        .iter()
        .chain([&others])
        .for_each(|path| fs::write(path, "half").unwrap());
    let (writer, _) = begin(&repository, &[]).await;
    assert_eq!(remove(&repository, &[]).await.unwrap().freed_bytes, 0);
    age(&drafts[1], 25 * 3600);
    assert_eq!(remove(&repository, &[]).await.unwrap().freed_bytes, 4);
    drop(writer);
    assert_eq!(remove(&repository, &[]).await.unwrap().freed_bytes, 9);
    assert!(chunk_files(folder.path()).is_empty() && others.exists());
}

#[tokio::test]
async fn a_backup_writes_a_damaged_chunk_again_and_notes_one_that_it_does_not_have() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), key("1"))
        .await
        .unwrap();
    back_up(&repository, "1", &["shared"]).await;
    back_up(&repository, "2", &["shared", "gone"]).await;
    for file in chunk_files(folder.path()) {
        let mut bytes = fs::read(&file).unwrap();
        bytes[2] ^= 1;
        fs::write(file, bytes).unwrap();
    }
    back_up(&repository, "3", &["shared"]).await;
    assert_eq!(read(&repository, "1").await.unwrap(), "shared");
    let survey = repository.survey().await.unwrap();
    assert_eq!(
        Vec::from_iter(survey.backups.iter().map(|backup| backup.hurt.is_some())),
        [false, true, false]
    );
}

#[tokio::test]
async fn no_damage_to_the_marker_closes_a_repository_or_opens_it_to_another_key() {
    for (own, other) in [(None, key("1")), (key("1"), None), (key("1"), key("2"))] {
        let folder = tempfile::tempdir().unwrap();
        let (place, marker) = (at(folder.path()), folder.path().join("repository.json"));
        back_up(
            &Repository::create(&place, own.clone()).await.unwrap(),
            FIRST,
            &["boat"],
        )
        .await;
        let whole = fs::read(&marker).unwrap();
        let bits = (0..whole.len()).flat_map(|at| [1, 2, 4, 8].map(|bit| (at, bit)));
        let flipped = bits
            .map(|(at, bit)| Some([&whole[..at], &[whole[at] ^ bit], &whole[at + 1..]].concat()));
        for damaged in flipped.chain([Some(Vec::new()), None]) {
            damaged
                .map_or_else(
                    || fs::remove_file(&marker),
                    |contents| fs::write(&marker, contents),
                )
                .unwrap();
            assert!(Repository::create(&place, other.clone()).await.is_err());
            let repository = Repository::open(&place, own.clone()).await.unwrap();
            assert_eq!(read(&repository, FIRST).await.unwrap(), "boat");
        }
        back_up(&Repository::open(&place, own).await.unwrap(), SECOND, &[]).await;
        assert_eq!(fs::read(&marker).unwrap(), whole);
    }
}

#[tokio::test]
async fn a_backup_survives_a_stalled_prune_that_renames_its_chunk_and_is_killed() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    back_up(&repository, FIRST, &["boat"]).await;
    let chunk = chunk_files(folder.path()).remove(0);
    fs::rename(&chunk, format!("{}#0", chunk.display())).unwrap();

    remove(&repository, &[]).await.unwrap();

    assert_eq!(read(&repository, FIRST).await.unwrap(), "boat");
    assert_eq!(repository.survey().await.unwrap().backups[0].hurt, None);
    // A new backup writes its own copy, because the first prune might still be running.
    back_up(&repository, SECOND, &["boat"]).await;
    remove(&repository, &[]).await.unwrap();
    assert_eq!(chunk_files(folder.path()), [chunk]);
}

#[tokio::test]
async fn a_flipped_bit_makes_no_manifest_one_of_a_newer_release() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    back_up(&repository, FIRST, &["boat"]).await;
    let file = folder.path().join(format!("backups/{FIRST}.backup"));
    let whole = fs::read_to_string(&file).unwrap();
    let numbered = |digit| whole.replacen("backup 1", &format!("backup {digit}"), 1);
    for digit in [3, 5, 9] {
        fs::write(&file, numbered(digit)).unwrap();
        assert_eq!(read(&repository, FIRST).await.unwrap(), "boat");
    }
    for newer in [numbered(4), numbered(5) + " "] {
        fs::write(&file, newer).unwrap();
        let read = read(&repository, FIRST).await;
        assert!(matches!(read, Err(Error::Newer { .. })), "{read:?}");
    }
}

#[tokio::test]
async fn only_a_manifest_with_rows_has_the_second_format_and_a_prune_keeps_them() {
    for (count, format, chunks) in [(0, "1", "head"), (1, "2", "rowshead")] {
        let folder = tempfile::tempdir().unwrap();
        let repository = Repository::create(&at(folder.path()), None).await.unwrap();
        let (writer, mut manifest) = begin(&repository, &["head", "rows"]).await;
        let (_, ids) = manifest.plugins.pop_first().unwrap();
        let state = State {
            bytes: 8,
            header: ids[0],
            sessions: Vec::new(),
            state: Vec::new(),
            pages: Vec::new(),
            rows: vec![ids[1]; count],
        };
        manifest.states.insert("shop".into(), state);
        writer.commit(FIRST, &manifest).await.unwrap();
        remove(&repository, &[]).await.unwrap();

        assert_eq!(read(&repository, FIRST).await.unwrap(), chunks);
        let file =
            fs::read_to_string(folder.path().join(format!("backups/{FIRST}.backup"))).unwrap();
        let (head, body) = file.split_once('\n').unwrap();
        assert_eq!(head.split(' ').nth(1), Some(format));
        assert_eq!(body.matches("\"rows\"").count(), count);
        assert_eq!(
            head.ends_with(&Hash::of(body.as_bytes()).to_string()),
            count == 0
        );
    }
}

#[tokio::test]
async fn a_renamed_or_damaged_manifest_keeps_the_chunks_that_it_shares_with_a_pruned_one() {
    for (key, is_renamed) in [(key("1"), true), (key("1"), false), (None, false)] {
        let folder = tempfile::tempdir().unwrap();
        let repository = Repository::create(&at(folder.path()), key).await.unwrap();
        back_up(&repository, FIRST, &["dinghy"]).await;
        back_up(&repository, SECOND, &["dinghy", "kayak"]).await;
        let file = |id: &str| folder.path().join(format!("backups/{id}.backup"));
        let whole = fs::read(file(FIRST)).unwrap();
        match is_renamed {
            true => fs::rename(file(FIRST), file("yearly")).unwrap(),
            false => fs::write(file(FIRST), [b"C", &whole[1..]].concat()).unwrap(),
        }

        let pruned = repository.remove(Pruning::Real, &|_| vec![SECOND.to_owned()]);
        assert_eq!(pruned.await.unwrap().removed, [SECOND]);
        assert_eq!(chunk_files(folder.path()).len(), 1);
        fs::write(file(FIRST), whole).unwrap();
        assert_eq!(read(&repository, FIRST).await.unwrap(), "dinghy");
    }
}

#[tokio::test]
async fn nothing_is_pruned_while_a_link_to_backups_leads_nowhere() {
    for linked in ["backups", "backups/yearly", "backups/yearly/1.backup"] {
        let (folder, share) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let repository = Repository::create(&at(folder.path()), None).await.unwrap();
        back_up(&repository, "yearly/1", &["boat"]).await;
        let [mounted, away] = ["mounted", "away"].map(|name| share.path().join(name));
        fs::rename(folder.path().join(linked), &away).unwrap();
        symlink(&mounted, folder.path().join(linked)).unwrap();

        let refused = remove(&repository, &[]).await.unwrap_err().to_string();

        let named = format!("{linked} cannot be read");
        assert!(refused.contains(&named), "{refused}");
        assert!(repository.backups().await.unwrap().is_empty());
        fs::rename(away, mounted).unwrap();
        assert_eq!(remove(&repository, &[]).await.unwrap().kept, 1);
        assert_eq!(read(&repository, "yearly/1").await.unwrap(), "boat");
    }
}

#[tokio::test]
async fn chunks_stay_while_the_folder_of_the_manifests_is_absent_or_empty() {
    for has_mount_point in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let repository = Repository::create(&at(folder.path()), None).await.unwrap();
        back_up(&repository, FIRST, &["boat"]).await;
        age(&chunk_files(folder.path())[0], 25 * 3600);
        let [backups, away] = ["backups", "away"].map(|name| folder.path().join(name));
        fs::rename(&backups, &away).unwrap();
        if has_mount_point {
            fs::create_dir(&backups).unwrap();
        }

        for how in [Pruning::Real, Pruning::DryRun] {
            let refused = repository.remove(how, &|_| Vec::new()).await;
            assert!(matches!(refused, Err(Error::OnlyChunks(_))), "{refused:?}");
        }
        // A run of a schedule.
        back_up(&repository, SECOND, &["kayak"]).await;
        let routine = repository.remove(Pruning::Routine, &|_| Vec::new()).await;
        assert_eq!(routine.unwrap().freed_bytes, 0);

        fs::remove_dir_all(&backups).unwrap();
        fs::rename(away, backups).unwrap();
        assert_eq!(read(&repository, FIRST).await.unwrap(), "boat");
    }
}

#[tokio::test]
async fn nothing_is_pruned_while_the_folder_of_a_verified_backup_is_empty() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    back_up(&repository, "yearly/1", &["boat"]).await;
    back_up(&repository, SECOND, &["kayak"]).await;
    let survey = repository.survey().await.unwrap();
    let noted = repository.note_trial(survey.get("yearly/1").unwrap(), Trial::Verified);
    noted.await.unwrap();
    let [yearly, away] = ["backups/yearly", "away"].map(|name| folder.path().join(name));
    fs::rename(&yearly, &away).unwrap();
    fs::create_dir(&yearly).unwrap();

    for how in [Pruning::Routine, Pruning::Real, Pruning::DryRun] {
        let refused = repository.remove(how, &|_| Vec::new()).await;
        assert!(
            matches!(&refused, Err(Error::EmptyFolder { folder }) if Path::new(folder) == yearly),
            "{refused:?}"
        );
    }

    fs::remove_dir(&yearly).unwrap();
    fs::rename(&away, &yearly).unwrap();
    assert_eq!(read(&repository, "yearly/1").await.unwrap(), "boat");
    // A folder that a prune has emptied stops no other.
    assert_eq!(remove(&repository, &["yearly/1"]).await.unwrap().kept, 1);
    assert_eq!(remove(&repository, &[]).await.unwrap().kept, 1);
}

#[tokio::test]
async fn room_is_made_after_an_interrupted_first_backup_and_with_the_last_backup() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    interrupt(&repository, folder.path()).await;
    assert_eq!(remove(&repository, &[]).await.unwrap().freed_bytes, 5);

    // Earlier releases keep no records.
    interrupt(&repository, folder.path()).await;
    fs::remove_dir_all(folder.path().join("published")).unwrap();
    let refused = remove(&repository, &[]).await.unwrap_err().to_string();
    assert!(
        refused.contains("delete its chunks/ directory"),
        "{refused}"
    );
    fs::remove_dir_all(folder.path().join("chunks")).unwrap();
    assert_eq!(remove(&repository, &[]).await.unwrap(), Pruned::default());

    for how in [Pruning::Real, Pruning::Routine] {
        interrupt(&repository, folder.path()).await;
        age(&chunk_files(folder.path())[0], 25 * 3600);
        back_up(&repository, FIRST, &["kayak"]).await;
        let pruned = repository.remove(how, &|_| vec![FIRST.to_owned()]).await;
        assert_eq!(pruned.unwrap().freed_bytes, 11);
        assert!(chunk_files(folder.path()).is_empty());
    }
}

#[tokio::test]
async fn nothing_is_pruned_while_a_manifest_is_too_deep_to_be_listed() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    let deep = "kept/by/year/and/month/1";
    back_up(&repository, deep, &["boat"]).await;

    let refused = remove(&repository, &[]).await.unwrap_err().to_string();

    assert!(refused.contains("and/month cannot be read"), "{refused}");
    assert_eq!(read(&repository, deep).await.unwrap(), "boat");
}

#[tokio::test]
async fn new_files_get_the_owner_and_the_mode_of_the_repository() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    let backups = folder.path().join("backups");
    fs::set_permissions(&backups, fs::Permissions::from_mode(0o770)).unwrap();
    // Only root can, and others find their own id.
    let _given = std::os::unix::fs::chown(&backups, Some(4242), Some(4242));
    back_up(&repository, "1", &["boat"]).await;
    let (chunk, owner) = (
        chunk_files(folder.path()).remove(0),
        fs::metadata(&backups).unwrap().uid(),
    );
    let made = [&*chunk, chunk.parent().unwrap(), &backups.join("1.backup")]
        .map(|path| fs::metadata(path).unwrap());
    assert_eq!(
        made.map(|metadata| (metadata.uid(), metadata.mode() & 0o777)),
        [(owner, 0o664), (owner, 0o770), (owner, 0o664)]
    );
}

#[tokio::test]
async fn a_backup_whose_chunk_was_pruned_under_it_does_not_come_to_exist() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    back_up(&repository, "1", &["old"]).await;
    back_up(&repository, "2", &["new"]).await;
    let (writer, manifest) = begin(&repository, &["old"]).await;
    remove(&repository, &["1"]).await.unwrap();
    assert!(matches!(
        writer.commit("3", &manifest).await,
        Err(Error::Pruned { .. })
    ));
    assert_eq!(repository.backups().await.unwrap(), ["2"]);
}

#[tokio::test]
async fn one_holds_the_lock_at_a_time_and_a_dead_one_does_not() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    let (dead, inside) = (
        folder.path().join("locks/dead"),
        folder.path().join("inside"),
    );
    fs::write(&dead, "").unwrap();
    age(&dead, 70);
    let copied = File::create(folder.path().join("locks/copied")).unwrap();
    copied
        .set_modified(SystemTime::now() + Duration::from_secs(86_400))
        .unwrap();
    let work = async |_| {
        File::create_new(&inside).expect("nobody else is inside");
        tokio::time::sleep(Duration::from_millis(100)).await;
        fs::remove_file(&inside).unwrap();
        Ok(())
    };
    futures_util::future::try_join_all((0..3).map(|_| lock::hold(&repository, &work)))
        .await
        .unwrap();
    assert_eq!(
        fs::read_dir(folder.path().join("locks")).unwrap().count(),
        0
    );
}

#[tokio::test]
async fn a_lock_that_cannot_be_looked_at_does_not_count_as_free() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    // A link to itself is listed and gives an error, as a file does whose handle of NFS is stale.
    let held = folder.path().join(format!("locks/{}", Hash([7; 32])));
    symlink(&held, &held).unwrap();

    let refused = remove(&repository, &[]).await.unwrap_err().to_string();

    assert!(refused.contains("0707 cannot be read"), "{refused}");
}

#[test]
fn a_location_holds_no_credentials() {
    let shown = |text: &str| {
        text.parse::<Location>()
            .map(|location| location.to_string())
            .ok()
    };
    assert_eq!(shown("S3://b/a/b/").as_deref(), Some("s3://b/a/b"));
    assert_eq!(shown("my backups").as_deref(), Some("my backups"));
    for wrong in [
        "",
        "s3://",
        "s3://id:secret@b",
        "s3://b/a?key=secret",
        "https://b",
        "a\nb",
    ] {
        assert_eq!(shown(wrong), None, "{wrong}");
    }
}

#[test]
fn an_error_of_s3_has_its_code_and_remedy_and_no_token() {
    let said = "403: <Error><Code>SignatureDoesNotMatch</Code><CanonicalRequest>token</CanonicalRequest></Error>";
    assert_eq!(
        s3::explain(said),
        "the server returned SignatureDoesNotMatch: check AWS_SECRET_ACCESS_KEY"
    );
}

#[tokio::test]
async fn an_encrypted_manifest_under_another_name_keeps_its_chunks() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), key("1"))
        .await
        .unwrap();
    back_up(&repository, FIRST, &["boat"]).await;
    let [own, other] =
        [FIRST, "before-upgrade"].map(|id| folder.path().join(format!("backups/{id}.backup")));
    fs::rename(&own, &other).unwrap();
    remove(&repository, &[]).await.unwrap();
    fs::rename(&other, &own).unwrap();
    assert_eq!(read(&repository, FIRST).await.unwrap(), "boat");
}

#[tokio::test]
async fn nothing_is_pruned_while_a_manifest_has_another_ending() {
    for key in [None, key("1")] {
        let folder = tempfile::tempdir().unwrap();
        let repository = Repository::create(&at(folder.path()), key).await.unwrap();
        back_up(&repository, FIRST, &["boat"]).await;
        back_up(&repository, SECOND, &["kayak"]).await;
        let file = |name: &str| folder.path().join("backups").join(name);
        let own = file(&format!("{FIRST}.backup"));
        let (whole, noise) = (fs::read(&own).unwrap(), vec![b'x'; 200]);
        fs::remove_file(&own).unwrap();
        for (name, bytes) in [
            ("1.backup.keep", &whole),
            ("yearly", &whole),
            ("1.backup.gz", &noise),
        ] {
            fs::write(file(name), bytes).unwrap();
            let refused = remove(&repository, &[]).await;
            assert!(
                matches!(&refused, Err(Error::Misnamed { file }) if file.ends_with(name)),
                "{refused:?}"
            );
            fs::remove_file(file(name)).unwrap();
        }

        fs::write(own, &whole).unwrap();
        for (name, bytes) in [
            (".DS_Store", &noise[..]),
            ("README", &noise[..]),
            ("1.backup.sha256", &noise[..]),
            ("1.backup.partial", &whole[..whole.len() - 1]),
            (".1.backup.a1b2c3", &whole[..]),
            ("1.backup#1", &whole[..]),
        ] {
            fs::write(file(name), bytes).unwrap();
        }
        assert_eq!(remove(&repository, &[SECOND]).await.unwrap().kept, 1);
        assert_eq!(read(&repository, FIRST).await.unwrap(), "boat");
    }
}

#[tokio::test]
async fn a_missing_manifest_keeps_its_chunks_until_it_is_pruned_by_id() {
    for (key, is_of_earlier_release) in [(None, false), (key("1"), false), (None, true)] {
        let folder = tempfile::tempdir().unwrap();
        let repository = Repository::create(&at(folder.path()), key).await.unwrap();
        back_up(&repository, "1", &["shared", "own"]).await;
        if is_of_earlier_release {
            fs::remove_dir_all(folder.path().join("published")).unwrap();
        }
        back_up(&repository, "2", &["shared", "old"]).await;
        back_up(&repository, "3", &["new"]).await;
        let [manifest, away] = ["backups/1.backup", "away"].map(|name| folder.path().join(name));
        fs::rename(&manifest, &away).unwrap();

        remove(&repository, &["2"]).await.unwrap();

        assert_eq!(chunk_files(folder.path()).len(), 3);
        assert_eq!(missing(&repository).await, ["1"]);
        fs::rename(&away, &manifest).unwrap();
        assert_eq!(read(&repository, "1").await.unwrap(), "sharedown");

        fs::remove_file(manifest).unwrap();
        remove(&repository, &["1"]).await.unwrap();
        assert_eq!(chunk_files(folder.path()).len(), 1);
        assert!(missing(&repository).await.is_empty());
    }
}

#[tokio::test]
async fn a_backup_that_was_moved_or_pruned_by_an_earlier_release_is_not_missing() {
    let folder = tempfile::tempdir().unwrap();
    let file = |path: &str| folder.path().join(path);
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    back_up(&repository, "1", &["shared"]).await;
    back_up(&repository, "2", &["shared", "own"]).await;
    fs::create_dir(file("backups/yearly")).unwrap();
    fs::rename(file("backups/1.backup"), file("backups/yearly/1.backup")).unwrap();
    fs::remove_file(file("backups/2.backup")).unwrap();
    fs::remove_file(file(&repository::chunk_path(Hash::of(b"own")))).unwrap();

    assert!(missing(&repository).await.is_empty());

    remove(&repository, &[]).await.unwrap();
    fs::remove_dir_all(file("backups/yearly")).unwrap();
    assert_eq!(missing(&repository).await, ["yearly/1"]);
}

#[tokio::test]
async fn a_damaged_record_stops_pruning_only_while_its_manifest_is_missing() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    back_up(&repository, "1", &["boat"]).await;
    back_up(&repository, "2", &["kayak"]).await;
    fs::write(folder.path().join("published/1.chunks"), "cut").unwrap();
    assert_eq!(remove(&repository, &[]).await.unwrap().kept, 2);

    fs::remove_file(folder.path().join("backups/1.backup")).unwrap();

    assert!(matches!(remove(&repository, &[]).await, Err(Error::Unknown { id, .. }) if id == "1"));
    assert_eq!(remove(&repository, &["1"]).await.unwrap().freed_bytes, 5);
}
