//! `coracle fsm create-many`: creates identically configured fsms from a file of names.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::Args;
use coracle_client::{
    Client, ClientError, CreateFsm, FsmsCreated, MAX_CREATED_FSMS, check_fsm_name,
};
use coracle_contract::printable;
use coracle_driver::directory::{DEFAULT_TENANT, tenant_of};
use coracle_node::text::{self, Lines, MAX_LINE_BYTES};
use serde_json::{Map, Value, json};

use super::{FsmOptions, resolve};
use crate::apply::source;
use crate::failure::Exit;
use crate::progress::{Progress, Unit};
use crate::{Failure, Global, console};

/// The maximum number of names in a file. All names are kept in memory, so that they can be validated first.
const MAX_NAMES: usize = 1_000_000;

/// The maximum number of failures in text output. JSON output lists all failures.
const MAX_SHOWN_FAILURES: usize = 20;

#[derive(Debug, Args)]
#[command(after_help = "\
Waits until all fsms are serving requests, and prints their number. All fsms get the same plugin, settings and
limits. The names are validated before any request is sent. Blank lines and duplicate names are skipped.

Each fsm succeeds or fails independently, and an existing fsm that matches the request counts as created.
After a failure, you can therefore run the same command again. The exit code is 8 if the outcome for any fsm
is unknown; otherwise the first failure determines it. With -o json, each name is listed as `created`,
`failed` or `untried`.

Example:
  coracle fsm create-many rooms.txt lobby.wasm --replicas 3")]
pub(crate) struct CreateMany {
    /// A file with a name on each line, such as room-1 or shop/cart-1; - is stdin
    file: PathBuf,
    /// The plugin: a file, or the name, digest or digest prefix of an uploaded plugin
    plugin: PathBuf,
    #[command(flatten)]
    properties: FsmOptions,
}

impl CreateMany {
    pub(super) async fn run(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let (names, spec) = (read_names(&self.file).await?, self.properties.spec()?);
        let plugin = resolve(client, &self.plugin).await?;
        let spec = CreateFsm { plugin, ..spec };
        let progress = Progress::new("creating", Unit::Fsms, Some(names.len() as u64));
        let (mut results, mut has_outage) = (CreationResults::default(), false);
        for batch in batches(&names) {
            if has_outage {
                results.untried.extend_from_slice(batch);
                continue;
            }
            let (tenant, replicas) = (tenant_of(&batch[0]), self.properties.replicas);
            let bare = Vec::from_iter(batch.iter().map(|name| without_tenant(name).to_owned()));
            let answer = client.create_fsms(tenant, &bare, &spec, replicas).await;
            let answer = answer.map_err(Failure::from);
            has_outage = answer.as_ref().is_err_and(Failure::is_outage);
            results.add(batch, answer);
            progress.add(batch.len() as u64);
        }
        progress.finish();
        results.report(names.len(), global)
    }
}

/// Reads the names in a file, without duplicates and grouped by tenant.
async fn read_names(file: &Path) -> Result<Vec<String>, Failure> {
    let (mut input, _) = source::open(file, Lines::new(MAX_LINE_BYTES))?;
    let mut names = BTreeSet::new();
    while let Some(chunk) = input.recv().await {
        for line in chunk? {
            let wrong =
                |why: String| Failure::usage(format!("line {}: {}", line.number, printable(&why)));
            names.extend(parse_name(&line.command).map_err(wrong)?.map(str::to_owned));
        }
        if names.len() > MAX_NAMES {
            return Err(Failure::usage(format!(
                "the file exceeds the limit of {MAX_NAMES} names: split the file"
            )));
        }
    }
    if names.is_empty() {
        return Err(Failure::usage(
            "the file contains no names: put one name on each line",
        ));
    }
    let mut names = Vec::from_iter(names);
    names.sort_by(|a, b| tenant_of(a).cmp(tenant_of(b)));
    Ok(names)
}

/// Parses and validates the name on a line. Returns `None` if the line has no visible characters.
fn parse_name(line: &[u8]) -> Result<Option<&str>, String> {
    let name = text::value(line).map_err(|_| "the file is not UTF-8: save it as UTF-8")?;
    if name.is_empty() {
        return Ok(None);
    }
    check_fsm_name(name).map_err(|error| error.to_string())?;
    match name.split_once('/') {
        Some((DEFAULT_TENANT, bare)) => {
            Err(format!("omit the default tenant: write {name} as {bare}"))
        }
        _ => Ok(Some(name)),
    }
}

fn without_tenant(name: &str) -> &str {
    name.split_once('/').map_or(name, |(_, bare)| bare)
}

/// Splits the names into non-empty batches, each for one tenant and small enough for one request.
fn batches(names: &[String]) -> impl Iterator<Item = &[String]> {
    let tenants = names.chunk_by(|a, b| tenant_of(a) == tenant_of(b));
    tenants.flat_map(|names| names.chunks(MAX_CREATED_FSMS))
}

/// The results for all names.
#[derive(Default)]
struct CreationResults {
    created: BTreeMap<String, u64>,
    /// Each failure with the names that it affects: a single name, or all names of a request.
    failed: Vec<(Vec<String>, Failure)>,
    untried: Vec<String>,
}

impl CreationResults {
    fn add(&mut self, batch: &[String], answer: Result<FsmsCreated, Failure>) {
        match answer {
            Ok(done) => {
                self.created.extend(done.created);
                for (name, problem) in done.failed {
                    let error = ClientError::Problem(Box::new(problem));
                    self.failed.push((vec![name], error.into()));
                }
            }
            Err(failure) => self.failed.push((batch.to_vec(), failure)),
        }
    }

    /// Returns the exit code. An unknown outcome takes priority, because other codes imply that no fsm was created.
    fn exit(&self) -> Option<Exit> {
        let exits = self.failed.iter().map(|(_, failure)| failure.exit);
        exits.min_by_key(|exit| *exit != Exit::TimedOut)
    }

    fn json(&self) -> Value {
        let mut failed = Map::new();
        for (names, failure) in &self.failed {
            let error = failure.json()["error"].take();
            failed.extend(names.iter().map(|name| (name.clone(), error.clone())));
        }
        json!({ "created": self.created, "failed": failed, "untried": self.untried })
    }

    fn report(self, total: usize, global: &Global) -> Result<(), Failure> {
        let (exit, created, untried) = (self.exit(), self.created.len(), self.untried.len());
        let failed: usize = self.failed.iter().map(|(names, _)| names.len()).sum();
        if global.json() {
            console::json(&self.json())?;
        } else {
            for (names, failure) in self.failed.into_iter().take(MAX_SHOWN_FAILURES) {
                let which = match names.as_slice() {
                    [first, .., last] => format!("{first} to {last}"),
                    one => one.concat(),
                };
                failure.at(&printable(&which)).print(false);
            }
            console::value(
                created,
                &format!("{created} of {total} fsms are serving requests"),
            )?;
        }
        let Some(exit) = exit else {
            return Ok(());
        };
        let text =
            format!("of {total} fsms, created: {created}, failed: {failed}, not tried: {untried}");
        Err(Failure::new(exit, text).hint(
            "it is safe to run the same command again; -o json lists the result for each fsm",
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_of_one_tenant_and_fits_a_request() {
        let rooms = (0..=MAX_CREATED_FSMS).map(|number| format!("room-{number}"));
        let names = Vec::from_iter(rooms.chain(["shop/a", "shop/b"].map(str::to_owned)));
        let sizes = Vec::from_iter(batches(&names).map(<[_]>::len));
        assert_eq!(sizes, [MAX_CREATED_FSMS, 1, 2]);
    }

    #[test]
    fn the_exit_code_is_the_first_unless_an_outcome_is_unknown() {
        let mut results = CreationResults::default();
        assert_eq!(results.exit(), None);
        for (exit, overall) in [
            (Exit::Conflict, Exit::Conflict),
            (Exit::Forbidden, Exit::Conflict),
            (Exit::TimedOut, Exit::TimedOut),
        ] {
            results.add(&["a".to_owned()], Err(Failure::new(exit, "no")));
            assert_eq!(results.exit(), Some(overall));
        }
    }
}
