use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;

use super::files::{digest, is_sdk_path};
use super::release::EarlierFile;
use super::*;
use crate::{LANGUAGES, Language};

const PLAIN: UpdateOptions = UpdateOptions {
    force: false,
    allow_downgrade: false,
    timers_reviewed: false,
};
const FORCE: UpdateOptions = UpdateOptions {
    force: true,
    ..PLAIN
};

const OLD_CHANGES: &str = "\n## 0.9.0\n\n- all: Old.\n";
const NEW_CHANGES: &str =
    "\n## 0.10.0\n\n- c, go: New,\n  on two lines.\n- cpp: Other.\n\n## 0.9.0\n\n- all: Old.\n";

fn old() -> Release {
    Release {
        version: SdkVersion::parse("0.9.0").unwrap(),
        sdk: "c",
        files: vec![
            ("coracle/changed", "old\ntext\n"),
            ("coracle/obsolete", "obsolete\n"),
            ("coracle/same", "same\n"),
        ],
        changes: changes::parse(OLD_CHANGES, "c"),
        history: Vec::new(),
    }
}

fn new() -> Release {
    let history = old().files.into_iter().map(|(path, text)| EarlierFile {
        path,
        digest: digest(text.as_bytes()).leak(),
        version: old().version,
    });
    Release {
        version: SdkVersion::parse("0.10.0").unwrap(),
        sdk: "c",
        files: vec![
            ("coracle/changed", "new\ntext\n"),
            ("coracle/folder/added", "added\n"),
            ("coracle/same", "same\n"),
        ],
        changes: changes::parse(NEW_CHANGES, "c"),
        history: history.collect(),
    }
}

struct Folder(TempDir);

impl Folder {
    fn with(release: &Release, has_lock: bool) -> Self {
        let folder = Self(tempfile::tempdir().unwrap());
        for (path, text) in release
            .files
            .iter()
            .chain(&[("main.c", "mine"), ("coracle/mine", "mine")])
        {
            folder.write(path, text);
        }
        if has_lock {
            folder.write(LOCK_FILE, &release.lock_file().to_string());
        }
        folder
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    fn write(&self, path: &str, text: &str) {
        write(&self.path(path), text).unwrap();
    }

    fn plan(&self, release: Release) -> SdkUpdate {
        SdkUpdate::plan(self.0.path(), release).unwrap()
    }

    fn contents(&self) -> BTreeMap<String, String> {
        let (mut contents, mut pending) = (BTreeMap::new(), vec![self.path("")]);
        while let Some(path) = pending.pop() {
            if path.is_dir() {
                pending.extend(
                    fs::read_dir(path)
                        .unwrap()
                        .map(|entry| entry.unwrap().path()),
                );
            } else {
                let name = path.strip_prefix(&self.0).unwrap().display().to_string();
                contents.insert(name, fs::read_to_string(path).unwrap());
            }
        }
        contents
    }

    /// Returns the error of an update that must fail without changing a file.
    fn refusal(&self, release: Release, options: UpdateOptions) -> SdkError {
        let before = self.contents();
        let result =
            SdkUpdate::plan(self.0.path(), release).and_then(|update| update.apply(options));
        assert_eq!(self.contents(), before);
        result.unwrap_err()
    }
}

fn listed(update: &SdkUpdate) -> Vec<&str> {
    update
        .changes()
        .iter()
        .map(|change| change.text.as_str())
        .collect()
}

#[test]
fn an_updated_project_equals_a_new_project() {
    let without_history = Release {
        history: Vec::new(),
        ..new()
    };
    for (has_lock, release) in [(false, new()), (true, without_history)] {
        let folder = Folder::with(&old(), has_lock);
        let update = folder.plan(release);
        assert_eq!(listed(&update), ["New,\non two lines."]);
        let warning = update.build_warning().unwrap().unwrap();
        assert!(
            warning.contains("has 0.9.0, and this program has 0.10.0"),
            "{warning}"
        );
        update.apply(PLAIN).unwrap();
        assert_eq!(folder.contents(), Folder::with(&new(), true).contents());

        let again = folder.plan(new());
        assert!(again.steps().is_empty() && again.changes().is_empty());
        assert_eq!(again.build_warning().unwrap(), None);
    }
}

#[test]
fn line_endings_and_byte_order_marks_are_not_edits() {
    for has_lock in [false, true] {
        let folder = Folder::with(&old(), has_lock);
        for (path, text) in folder.contents() {
            folder.write(
                &path,
                &format!("\u{feff}{}", text.trim_end().replace('\n', "\r\n")),
            );
        }
        folder.plan(new()).apply(PLAIN).unwrap();
        assert!(folder.plan(new()).files().is_empty());
    }
}

#[test]
fn edited_files_stop_the_update_and_are_saved_by_a_forced_update() {
    for has_lock in [false, true] {
        for path in [
            "coracle/changed",
            "coracle/obsolete",
            "coracle/folder/added",
        ] {
            let folder = Folder::with(&old(), has_lock);
            folder.write(path, "edit");
            assert!(
                matches!(folder.refusal(new(), PLAIN), SdkError::Edited(paths) if paths == [path])
            );

            folder.plan(new()).apply(FORCE).unwrap();
            let expected = Folder::with(&new(), true);
            expected.write(&format!("{path}.{:.8}.orig", digest(b"edit")), "edit");
            assert_eq!(folder.contents(), expected.contents());
        }
    }
}

#[test]
fn an_edit_to_a_file_that_the_sdk_has_not_changed_is_kept() {
    let folder = Folder::with(&old(), true);
    folder.write("coracle/same", "edit");
    folder.plan(new()).apply(PLAIN).unwrap();
    assert_eq!(folder.contents()["coracle/same"], "edit");
    assert_eq!(folder.plan(new()).build_warning().unwrap(), None);

    fs::remove_file(folder.path("coracle/same")).unwrap();
    assert_eq!(folder.plan(new()).build_warning().unwrap(), None);
    folder.plan(new()).apply(PLAIN).unwrap();
    assert_eq!(folder.contents()["coracle/same"], "same\n");
}

#[test]
fn an_author_may_reuse_the_name_of_an_obsolete_file() {
    let folder = Folder::with(&new(), true);
    folder.write("coracle/obsolete", "mine");
    assert!(folder.plan(new()).files().is_empty());
}

#[test]
fn a_copy_of_unknown_age_gets_the_whole_list_of_changes() {
    let update = Folder::with(&old(), false).plan(Release {
        history: Vec::new(),
        ..new()
    });
    assert_eq!((update.old_version(), update.changes().len()), (None, 2));
}

#[test]
fn a_downgrade_needs_its_own_option() {
    let folder = Folder::with(&new(), true);
    assert!(matches!(
        folder.refusal(old(), FORCE),
        SdkError::Newer { .. }
    ));
    assert!(
        folder
            .plan(old())
            .build_warning()
            .unwrap()
            .unwrap()
            .contains("later build")
    );
    folder
        .plan(old())
        .apply(UpdateOptions {
            allow_downgrade: true,
            ..PLAIN
        })
        .unwrap();
    assert_eq!(folder.contents(), Folder::with(&old(), true).contents());

    assert!(matches!(
        Folder::with(&new(), false).refusal(old(), PLAIN),
        SdkError::Edited(_)
    ));
}

#[test]
fn development_builds_of_one_version_are_ordered_by_their_changes() {
    let early = || Release {
        version: new().version,
        ..old()
    };
    assert_eq!(
        listed(&Folder::with(&early(), true).plan(new())),
        ["New,\non two lines."]
    );
    assert!(matches!(
        Folder::with(&new(), true).refusal(early(), PLAIN),
        SdkError::Newer { .. }
    ));
}

#[test]
fn a_second_run_completes_an_update_that_was_interrupted_after_any_step() {
    for (has_lock, options) in [(false, PLAIN), (true, PLAIN), (false, FORCE), (true, FORCE)] {
        let start = || {
            let folder = Folder::with(&old(), has_lock);
            if options.force {
                old()
                    .files
                    .iter()
                    .for_each(|(path, _)| folder.write(path, "edit"));
            }
            folder
        };
        let expected = start();
        let update = expected.plan(new());
        update.apply(options).unwrap();
        let steps = update.steps();
        assert!(steps.len() >= 5);
        for done in 1..steps.len() {
            let folder = start();
            steps[..done]
                .iter()
                .for_each(|step| step.run(folder.0.path()).unwrap());
            folder.write(".coracle-sdk.tmp", "half a fi");

            let resumed = folder.plan(new());
            assert!(matches!(
                resumed.build_warning(),
                Err(SdkError::Interrupted)
            ));
            assert_eq!(resumed.changes(), update.changes());
            resumed.apply(options).unwrap();
            assert_eq!(folder.contents(), expected.contents(), "after {done} steps");
        }
    }
}

#[test]
fn two_updates_do_not_run_at_once() {
    let folder = Folder::with(&old(), true);
    let other = fs::File::open(&folder.0).unwrap();
    other.lock().unwrap();
    assert!(matches!(folder.refusal(new(), PLAIN), SdkError::Busy(_)));
}

#[test]
fn a_missing_copy_a_link_and_a_folder_in_place_of_a_file_are_refused() {
    let folder = Folder::with(&old(), false);
    fs::rename(folder.path("coracle"), folder.path("shared")).unwrap();
    assert_eq!(folder.plan(new()).build_warning().unwrap(), None);
    assert!(matches!(folder.refusal(new(), PLAIN), SdkError::NoCopy(_)));

    std::os::unix::fs::symlink("shared", folder.path("coracle")).unwrap();
    assert!(matches!(
        folder.refusal(new(), FORCE),
        SdkError::SymbolicLink(_)
    ));

    folder.write("coracle/folder/added/mine", "mine");
    assert!(matches!(
        folder.refusal(new(), FORCE),
        SdkError::NotAFile(_)
    ));
}

#[test]
fn an_invalid_lock_file_is_refused_with_its_line() {
    let mine = digest(b"mine");
    let entries = ["main.c", "coracle/../main.c", "/coracle"].map(|path| format!("{mine} {path}"));
    for line in
        entries
            .iter()
            .map(String::as_str)
            .chain(["<<<<<<< HEAD", "version 0.8.0", "changes many"])
    {
        let folder = Folder::with(&old(), false);
        folder.write(LOCK_FILE, &format!("version 0.9.0\nchanges 1\n{line}\n"));
        let error = folder.refusal(new(), FORCE).to_string();
        assert!(
            error.contains(&format!("line 3 is not an entry: `{line}`")),
            "{error}"
        );
    }
}

#[test]
fn the_go_sdk_follows_a_renamed_module() {
    let go = || Release::current(Language::named("go").unwrap());
    let folder = Folder::with(&go(), true);
    folder.write(
        "go.mod",
        "// module other\r\nmodule example.com/shop // renamed\r\n",
    );
    fs::remove_file(folder.path("coracle/native.go")).unwrap();
    folder.plan(go()).apply(PLAIN).unwrap();
    assert!(
        folder.contents()["coracle/native.go"]
            .contains("\"example.com/shop/coracle/internal/native\"")
    );
    assert!(folder.plan(go()).files().is_empty());
}

#[test]
fn a_new_project_in_every_language_is_up_to_date() {
    let settings = [
        ".gitignore",
        "Cargo.toml",
        "go.mod",
        "package.json",
        "plugin-name.txt",
        "pytest.ini",
        "tsconfig.json",
    ];
    let home = tempfile::tempdir().unwrap();
    for language in LANGUAGES {
        let project =
            Project::create(&home.path().join(language.name), language, "counter").unwrap();
        let update = project.plan_sdk_update().unwrap();
        assert!(
            update.files().is_empty() && update.steps().is_empty(),
            "{}",
            language.name
        );
        let Release {
            version,
            changes,
            history,
            ..
        } = &update.release;
        assert!(!changes.is_empty() && changes.iter().all(|change| change.version <= *version));
        assert!(!history.is_empty() && history.iter().all(|file| is_sdk_path(file.path)));
        for (path, _) in language.files {
            assert_ne!(is_sdk_path(path), settings.contains(path), "{path}");
        }
    }
}

#[test]
fn the_history_identifies_a_file_that_release_0_3_0_wrote() {
    let text = "#include \"textflag.h\"\n\n// func goroutine() unsafe.Pointer\n\
                TEXT \u{b7}goroutine(SB), NOSPLIT, $0-8\n\tMOVD g, ret+0(FP)\n\tRET\n";
    let go = Release::current(Language::named("go").unwrap());
    let file = go.earlier_file("coracle/collector_wasip1.s", &digest(text.as_bytes()));
    assert_eq!(file.unwrap().version.to_string(), "0.3.0");
}

#[test]
fn an_update_to_0_5_waits_for_a_review_of_timers_and_deletes_checks_first() {
    let current = || Release {
        files: vec![("coracle/same", "version5 coracle_after();\n")],
        ..new()
    };
    let folder = Folder::with(&old(), true);
    folder.write("src/lease.c", "\n  coracle_after(5, name, NULL);\n");
    folder.write("main.c", "COMMAND(renew, .checks_first = true)\n");
    for options in [PLAIN, FORCE] {
        let SdkError::Timers(lines) = folder.refusal(current(), options) else {
            panic!("the update must name the timers");
        };
        assert_eq!(lines, ["src/lease.c:2: coracle_after(5, name, NULL);"]);
    }
    let reviewed = UpdateOptions {
        timers_reviewed: true,
        ..PLAIN
    };
    folder.plan(current()).apply(reviewed).unwrap();
    assert_eq!(folder.contents()["main.c"], "COMMAND(renew)\n");
    folder.plan(current()).apply(PLAIN).unwrap();

    // An old source that is copied into an updated project needs the review too.
    folder.write("main.c", "COMMAND(renew, .checks_first = true)\n");
    assert!(matches!(
        folder.refusal(current(), PLAIN),
        SdkError::Timers(_)
    ));
}
