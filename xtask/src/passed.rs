//! Records the commit at which each test slice last passed in full.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    runs::{Failure, output},
    workspace::git,
};

/// The record, with a line `SLICE COMMIT` for each slice that has ever passed.
pub(crate) const FILE: &str = ".ci/passed.txt";

/// How long ago a slice has passed. Greater is older.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Age {
    /// The number of later commits that changed anything other than the record.
    Commits(u64),
    /// The slice has no line, or its commit is not in this repository.
    Unknown,
}

impl Age {
    pub(crate) const FRESH: Self = Self::Commits(0);
}

/// The record of one checkout.
#[derive(Debug)]
pub(crate) struct Record {
    checkout: PathBuf,
}

impl Record {
    pub(crate) fn of(checkout: &Path) -> Self {
        let checkout = checkout.to_owned();
        Self { checkout }
    }

    /// Returns the commit that is checked out, if nothing but the record differs from it.
    pub(crate) fn clean_commit(&self) -> Option<String> {
        let status = format!("status --porcelain --untracked-files=normal -- . :!{FILE}");
        output(&mut self.git(&status))
            .ok()?
            .is_empty()
            .then_some(())?;
        let head = output(&mut self.git("rev-parse HEAD")).ok()?;
        Some(head.trim().to_owned())
    }

    pub(crate) fn age(&self, slice: &str) -> Result<Age, Failure> {
        let commits = self.read()?.remove(slice).and_then(|commit| {
            // Three dots also count what the slice's commit has and this one lacks.
            let count = format!("rev-list --count {commit}...HEAD -- . :!{FILE}");
            output(&mut self.git(&count)).ok()?.trim().parse().ok()
        });
        Ok(commits.map_or(Age::Unknown, Age::Commits))
    }

    /// Records that a slice passed and returns true, provided that the checkout is still clean and at the commit
    /// `began`.
    pub(crate) fn note(&self, slice: &str, began: Option<&str>) -> Result<bool, Failure> {
        let Some(commit) = self.clean_commit().filter(|now| began == Some(now)) else {
            return Ok(false);
        };
        let mut lines = self.read()?;
        lines.insert(slice.to_owned(), commit);
        let lines = lines.iter().map(|(slice, at)| format!("{slice} {at}\n"));
        // An interruption leaves the old record or the new one. Git ignores the partial file.
        let file = self.checkout.join(FILE);
        let partial = file.with_extension("partial");
        fs::write(&partial, lines.collect::<String>())
            .and_then(|()| fs::rename(partial, file))
            .map_err(|error| Failure::io(format_args!("write {FILE}"), &error))?;
        Ok(true)
    }

    fn read(&self) -> Result<BTreeMap<String, String>, Failure> {
        let text = match fs::read_to_string(self.checkout.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            read => read.map_err(|error| Failure::io(format_args!("read {FILE}"), &error))?,
        };
        let is_commit = |word: &str| word.bytes().all(|byte| byte.is_ascii_hexdigit());
        let parse = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [slice, commit] if is_commit(commit) => Ok((slice.to_owned(), commit.to_owned())),
            _ => Err(Failure::Other(format!(
                "{FILE} has the line `{line}`, which is not `SLICE COMMIT`; remove it"
            ))),
        };
        let lines = text.trim_start_matches('\u{feff}').lines();
        lines
            .filter(|line| !line.trim().is_empty())
            .map(parse)
            .collect()
    }

    fn git(&self, line: &str) -> Command {
        let mut command = git(line);
        command.current_dir(&self.checkout);
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checkout() -> (tempfile::TempDir, Record) {
        let folder = tempfile::tempdir().expect("a folder");
        let record = Record::of(folder.path());
        output(&mut record.git("init")).expect("git runs");
        fs::create_dir(folder.path().join(".ci")).expect("a folder");
        write(&record, "code", "1");
        commit(&record);
        (folder, record)
    }

    fn write(record: &Record, file: &str, text: &str) {
        fs::write(record.checkout.join(file), text).expect("a file");
    }

    fn commit(record: &Record) {
        let commit = "-c user.name=a -c user.email=a@example.com commit --no-gpg-sign -m change";
        for line in ["add --all", commit] {
            output(&mut record.git(line)).expect("git runs");
        }
    }

    fn pass(record: &Record, slice: &str) -> bool {
        let began = record.clean_commit();
        record.note(slice, began.as_deref()).expect("is written")
    }

    fn age(record: &Record, slice: &str) -> Age {
        record.age(slice).expect("is read")
    }

    #[test]
    fn a_slice_ages_with_each_commit_that_changes_more_than_the_record() {
        let (_folder, record) = checkout();
        assert_eq!(age(&record, "sim"), Age::Unknown);
        let first = record.clean_commit().expect("it is clean");
        assert!(pass(&record, "sim") && pass(&record, "chaos"));
        let text = fs::read_to_string(record.checkout.join(FILE)).expect("is there");
        assert_eq!(text, format!("chaos {first}\nsim {first}\n"));
        commit(&record);
        assert_eq!(age(&record, "sim"), Age::FRESH);

        write(&record, "code", "2");
        commit(&record);
        assert!(pass(&record, "chaos"));
        assert_eq!(age(&record, "sim"), Age::Commits(1));
        assert_eq!(age(&record, "chaos"), Age::FRESH);
    }

    #[test]
    fn nothing_is_noted_unless_the_tree_was_clean_at_one_commit_before_and_after() {
        for file in ["code", "untracked"] {
            let (_folder, record) = checkout();
            let began = record.clean_commit();
            write(&record, file, "2");
            assert!(!pass(&record, "sim"), "{file} has changed before");
            let note = |began: Option<&str>| record.note("sim", began).expect("no failure");
            assert!(!note(began.as_deref()), "{file} has changed meanwhile");
            commit(&record);
            assert!(!note(began.as_deref()), "another commit is checked out");
            assert!(!note(None), "it was not clean before");
            assert_eq!(age(&record, "sim"), Age::Unknown);
        }
    }

    #[test]
    fn a_commit_that_is_not_here_or_lies_ahead_is_not_fresh() {
        let (_folder, record) = checkout();
        write(&record, "code", "2");
        commit(&record);
        assert!(pass(&record, "sim"));
        output(&mut record.git("checkout HEAD~")).expect("git runs");
        assert_eq!(age(&record, "sim"), Age::Commits(1));
        write(&record, FILE, "\u{feff}sim 0123456789abcdef\r\n\r\n");
        assert_eq!(age(&record, "sim"), Age::Unknown);
    }

    #[test]
    fn a_damaged_line_is_named() {
        let (_folder, record) = checkout();
        write(&record, FILE, "<<<<<<< HEAD\n");
        let failure = record.age("sim").expect_err("it is refused").to_string();
        assert!(failure.contains("`<<<<<<< HEAD`"), "{failure}");
    }
}
