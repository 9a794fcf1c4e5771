//! `coracle sdk`: updates the copy of the SDK in a plugin's project.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use coracle_plugin_build::{FileAction, FileUpdate, Project, SdkError, SdkUpdate, UpdateOptions};
use serde_json::{Value, json};

use super::{Exit, Failure, Global, console};

#[derive(Debug, Subcommand)]
pub(super) enum Sdk {
    /// Replace a project's copy of the SDK with this release's, and list the changes in behaviour
    Update(Update),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Changes the SDK's own files and coracle-sdk.lock, and deletes `checks_first` from your sources. If the
update would overwrite local edits, or if you must first review the calls that set timers, the command
changes nothing and exits with code 6. After an interruption, run the command again.

Examples:
  coracle sdk update --dry-run
  coracle sdk update shop")]
pub(super) struct Update {
    /// The project directory
    #[arg(default_value = ".", value_name = "PATH")]
    folder: PathBuf,
    /// List the files and the changes in behaviour, and write nothing
    #[arg(long)]
    dry_run: bool,
    /// Also update edited files, and keep each edited version in a .orig file
    #[arg(long)]
    force: bool,
    /// Replace the SDK even if it comes from a later release
    #[arg(long)]
    allow_downgrade: bool,
    /// Confirm that the sources cancel a timer wherever they reschedule it, as SDKs from 0.5 on require
    #[arg(long)]
    timers_reviewed: bool,
}

impl Sdk {
    pub(super) fn run(&self, global: &Global) -> Result<(), Failure> {
        let Self::Update(command) = self;
        command.run(global)
    }
}

impl Update {
    fn run(&self, global: &Global) -> Result<(), Failure> {
        let update = Project::find(&self.folder)?.plan_sdk_update()?;
        let options = UpdateOptions {
            force: self.force,
            allow_downgrade: self.allow_downgrade,
            timers_reviewed: self.timers_reviewed,
        };
        if !self.dry_run {
            update.apply(options)?;
        }
        match global.json() {
            true => console::json(&self.json(&update))?,
            false => console::data(&console::printable_lines(&self.text(&update), ""))?,
        }
        if self.dry_run {
            update.check(options)?;
        }
        Ok(())
    }

    fn json(&self, update: &SdkUpdate) -> Value {
        let files = update
            .files()
            .iter()
            .map(|file| json!({ "path": file.path, "action": verb(file), "backup": file.backup }));
        let changes = update.changes().into_iter().map(|change| {
            let text = change.text.replace('\n', " ");
            json!({ "version": change.version.to_string(), "text": text })
        });
        json!({
            "from": update.old_version().map(|version| version.to_string()),
            "to": update.new_version().to_string(),
            "dry_run": self.dry_run,
            "files": Vec::from_iter(files),
            "edited_sources": Vec::from_iter(update.edited_sources()),
            "changes": Vec::from_iter(changes),
        })
    }

    fn text(&self, update: &SdkUpdate) -> String {
        let sources = update
            .edited_sources()
            .map(|path| format!("edit    {path} (deletes checks_first)"));
        let lines = update.files().iter().map(file_line).chain(sources);
        let mut paragraphs = vec![Vec::from_iter(lines).join("\n")];
        for changes in update.changes().chunk_by(|a, b| a.version == b.version) {
            let mut lines = vec![format!("Changes in behaviour in {}:", changes[0].version)];
            lines.extend(
                changes
                    .iter()
                    .map(|change| format!("- {}", change.text.replace('\n', "\n  "))),
            );
            paragraphs.push(lines.join("\n"));
        }
        paragraphs.push(self.summary(update));
        paragraphs.join("\n\n").trim_start().to_owned()
    }

    fn summary(&self, update: &SdkUpdate) -> String {
        let new = update.new_version();
        if !update.is_outdated() {
            return format!("The SDK is up to date ({new}).");
        }
        let versions = match update.old_version() {
            Some(old) if old == new => {
                format!("from another build of {new}, which may be newer, to this build")
            }
            Some(old) => format!("from {old} to {new}"),
            None => format!("to {new}"),
        };
        match self.dry_run {
            true => format!("The SDK would change {versions}. No file was written."),
            false => format!(
                "Changed the SDK {versions}.\nBefore you upgrade an fsm, run `coracle test --from OLD.wasm` with its \
                 current plugin."
            ),
        }
    }
}

fn verb(file: &FileUpdate) -> &'static str {
    match file.action {
        FileAction::Add => "add",
        FileAction::Replace => "replace",
        FileAction::Remove => "remove",
        FileAction::Keep => "keep",
    }
}

fn file_line(file: &FileUpdate) -> String {
    let line = format!("{:8}{}", verb(file), file.path);
    match &file.backup {
        Some(backup) => format!("{line} (edited; backup: {backup})"),
        None if file.action == FileAction::Keep => format!("{line} (edited; unchanged in the SDK)"),
        None => line,
    }
}

impl From<SdkError> for Failure {
    fn from(error: SdkError) -> Self {
        let exit = match error {
            SdkError::Edited(_)
            | SdkError::Timers(_)
            | SdkError::Newer { .. }
            | SdkError::Busy(_) => Exit::Conflict,
            SdkError::NoCopy(_) => Exit::Usage,
            _ => Exit::Other,
        };
        Self::new(exit, error.to_string())
    }
}
