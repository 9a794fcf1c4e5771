//! Repositories in folders, through what their users call.

use std::fs::{self, File};
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use futures_util::TryStreamExt as _;

use crate::*;

const ONE: NonZeroU32 = NonZeroU32::MIN;

fn key(digit: &str) -> Option<Key> {
    Some(digit.repeat(64).parse().unwrap())
}

fn at(folder: &Path) -> Location {
    Location::Folder(folder.to_owned())
}

async fn begin(repository: &Repository, chunks: &[&str]) -> (Writer, Manifest) {
    let (mut writer, mut ids) = (Writer::begin(repository).await.unwrap(), Vec::new());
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

async fn read(repository: &Repository, id: &str) -> Result<String, Error> {
    let ids = repository.manifest(id).await?.chunks().collect();
    let chunks: Vec<_> = repository.chunks(ids).try_collect().await?;
    Ok(String::from_utf8(chunks.concat()).unwrap())
}

fn chunk_files(folder: &Path) -> Vec<PathBuf> {
    let within = |folder: PathBuf| fs::read_dir(folder).unwrap().map(|it| it.unwrap().path());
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
async fn a_prune_keeps_what_kept_backups_need_and_each_series() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    back_up(&repository, "1", &["shared", "old"]).await;
    back_up(&repository, "2", &["shared", "new"]).await;
    let others: [fn(&mut Manifest); 4] = [
        |it| it.inventory.scope = Scope::Fsm("kv".into()),
        |it| it.inventory.cluster = "other".into(),
        |it| it.is_scheduled = true,
        |it| it.missing = [("kv".into(), "halted".into())].into(),
    ];
    for (id, change) in ["3", "4", "5", "6"].into_iter().zip(others) {
        let (writer, mut manifest) = begin(&repository, &[]).await;
        change(&mut manifest);
        writer.commit(id, &manifest).await.unwrap();
    }
    back_up(&repository, "7", &["orphan"]).await;
    let unreadable = folder.path().join("backups/7.backup");
    fs::write(&unreadable, "coracle-backup 2\n").unwrap();
    let refused = repository.prune(ONE, |_, _| true).await;
    assert!(matches!(refused, Err(Error::Newer { format: 2, .. })));
    fs::remove_file(unreadable).unwrap();

    let pruned = repository.prune(ONE, |_, _| true).await.unwrap();
    assert_eq!(
        (pruned.removed, pruned.kept, pruned.freed_bytes),
        (vec!["1".to_owned()], 5, 4)
    );
    chunk_files(folder.path())
        .iter()
        .for_each(|it| age(it, 25 * 3600));
    assert_eq!(
        repository
            .prune(ONE, |_, _| true)
            .await
            .unwrap()
            .freed_bytes,
        7
    );
    assert_eq!(read(&repository, "2").await.unwrap(), "sharednew");
}

#[tokio::test]
async fn a_backup_whose_chunk_was_pruned_under_it_does_not_come_to_exist() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::create(&at(folder.path()), None).await.unwrap();
    back_up(&repository, "1", &["old"]).await;
    back_up(&repository, "2", &["new"]).await;
    let (writer, manifest) = begin(&repository, &["old"]).await;
    repository.prune(ONE, |_, _| true).await.unwrap();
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

#[test]
fn a_location_holds_no_credentials() {
    let shown = |text: &str| text.parse::<Location>().map(|it| it.to_string()).ok();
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
        "the server answers SignatureDoesNotMatch: check AWS_SECRET_ACCESS_KEY"
    );
}
