//! Restores the fsms of a backup into a cluster that runs.

use std::collections::BTreeSet;

use clap::Args;
use coracle_backup::{LinkRecord, Scope};
use coracle_client::{Client, ClientError, Code, CreateFsm, DigestHex, FsmInfo, FsmState, Restore};
use coracle_contract::printable;
use serde::Serialize;

use super::awaiting::{self, is_awaiting, is_restore, unused_log};
use super::cuts::Cuts;
use super::surroundings::Surroundings;
use super::{links, upload};
use crate::failure::Exit;
use crate::progress::{self, Progress, Unit};
use crate::{Failure, Global, console, snapshot, times};
use coracle_node::backup::saved::{Saved, SavedFsm};

#[derive(Debug, Args)]
#[group(id = "running")]
#[command(next_help_heading = "Into a running cluster")]
pub(super) struct Options {
    /// Give the fsm of --fsm this name
    #[arg(long = "as", value_name = "NAME", requires = "fsm")]
    name: Option<String>,
    /// Replace the state of all chosen fsms that exist, which is lost then; they keep plugin, config and limits
    #[arg(long)]
    replace: bool,
    /// Only fsms and plugins, and only for that --tenant or --fsm: for a backup that you do not trust
    #[arg(long, requires = "Part")]
    data_only: bool,
}

/// What is to become of an fsm, or has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Step {
    Created,
    /// The fsm was there and had never had a command, as an interrupted restore leaves it.
    Filled,
    /// The fsm was restored and has had no command since, so an interrupted restore may have left its placement out.
    Placed,
    Replaced,
    Kept,
    Failed,
}

#[derive(Debug, Serialize)]
struct Job<'a> {
    fsm: &'a str,
    result: Step,
    /// Of the entry that has restored it.
    index: Option<u64>,
    /// The linked fsm whose failure has kept this one from being tried.
    #[serde(skip_serializing_if = "Option::is_none")]
    stopped_by: Option<&'a str>,
    /// Its state is to be replaced, and it runs another plugin than the backup's.
    #[serde(skip)]
    has_other_plugin: bool,
    #[serde(skip)]
    saved: (&'a str, &'a SavedFsm),
}

impl Options {
    pub(super) async fn run(&self, global: &Global, saved: &Saved) -> Result<(), Failure> {
        // Only a node with a replica can say whether an fsm is unused.
        let client = global.following_client().await?;
        let mut around = Surroundings::of(&client, saved, self.data_only).await?;
        let (mut jobs, mut failed) = self.plan(global, &client, saved).await?;
        let is_done = jobs.iter().all(|it| it.result == Step::Kept)
            && self.waiting_links(&client, saved, &jobs).await?.is_empty();
        let mut cuts = Cuts::new(saved.open_links().filter_map(LinkRecord::ends));
        for job in jobs.iter().filter(|it| it.result == Step::Failed) {
            cuts.note_failed(job.fsm);
        }
        let mut wanted = Vec::from_iter(jobs.iter_mut());
        wanted.retain(|it| !matches!(it.result, Step::Kept | Step::Failed));
        if is_done && !saved.fsms.is_empty() {
            let words = match &saved.scope {
                Scope::Fsm(_) => "the fsm exists, so nothing was restored",
                _ => "all its fsms exist, so nothing was restored",
            };
            let (one, name) = match &jobs[..] {
                [job] => (job.choice(), job.saved.0),
                _ => ("--fsm NAME".to_owned(), "NAME"),
            };
            let hint = format!(
                "`{one} --replace` gives up that fsm's state for the backup's; `--fsm {name} --as NEW` restores beside it"
            );
            return Err(Failure::new(Exit::Conflict, words).hint(&hint));
        }
        // These are the likeliest to refuse, which does least harm while the rest of their cut is untouched.
        wanted.sort_by_key(|it| !it.has_other_plugin);
        let uploads = check(saved, &wanted, &around).await?;
        announce(saved, &wanted);
        around.tenants().await?;
        around.rules().await?;
        around.settings().await?;
        for (digest, tenant) in around.unused_plugins() {
            if let Err(failure) = around.plugin(digest, tenant).await {
                console::say(&format!(
                    "warning: the unused plugin {digest} is not back: {}",
                    failure.message()
                ));
            }
        }
        for (job, upload) in wanted.iter_mut().zip(uploads) {
            let needs_state = job.result != Step::Placed;
            job.stopped_by = cuts.failed_beside(job.fsm).filter(|_| needs_state);
            if job.stopped_by.is_some() {
                job.result = Step::Failed;
                continue;
            }
            let done = job.run(&client, (saved, upload), &mut around).await;
            if job.index.is_some() {
                cuts.note_restored(job.fsm);
            }
            if let Err(failure) = done {
                // Only the last failure is returned.
                if let Some(earlier) = failed.take() {
                    earlier.print(global.json());
                }
                let mut failure = failure.at(job.fsm);
                if needs_state
                    && job.index.is_none()
                    && let Some(words) = cuts.note_failed(job.fsm)
                {
                    failure = failure.then(&words);
                }
                if failure.is_outage() {
                    let failure = failure.then("then run the restore again");
                    return Err(naming_backup(failure, &saved.id));
                }
                (job.result, failed) = (Step::Failed, Some(failure));
            }
        }
        let linked = self.resume_links(&client, saved, &jobs).await;
        report(global, saved, &jobs)?;
        if let (Some(_), Err(unlinked)) = (&failed, &linked) {
            unlinked.print(global.json());
        }
        failed
            .map_or(linked, Err)
            .map_err(|it| naming_backup(it, &saved.id))
    }

    async fn waiting_links<'a>(
        &self,
        client: &Client,
        saved: &'a Saved,
        jobs: &[Job<'_>],
    ) -> Result<Vec<&'a LinkRecord>, Failure> {
        // A link is a permission, which neither a copy nor a backup that is not trusted gets.
        let there = jobs
            .iter()
            .filter(|it| !self.data_only && it.fsm == it.saved.0 && it.result != Step::Failed);
        links::waiting(client, saved, &there.map(|it| it.fsm).collect()).await
    }

    /// Links the whole cuts again, and says what stays held.
    async fn resume_links(
        &self,
        client: &Client,
        saved: &Saved,
        jobs: &[Job<'_>],
    ) -> Result<(), Failure> {
        let again = |it: Failure| it.then("then run the restore again, without --replace");
        let (mut linked, mut held) = (Ok(()), Vec::new());
        for link in self
            .waiting_links(client, saved, jobs)
            .await
            .map_err(again)?
        {
            match links::resume(client, link).await {
                Err(failure) if failure.is_outage() => return Err(again(failure)),
                resumed => linked = linked.and(resumed),
            }
        }
        let may_have = BTreeSet::from_iter(saved.possibly_linked().map(String::as_str));
        for job in jobs.iter().filter(|it| it.result != Step::Failed) {
            if job.result == Step::Replaced || may_have.contains(job.saved.0) {
                held.extend(links::held(client, job.fsm).await);
            }
        }
        links::warn(&held);
        linked
    }

    /// Answers the jobs, and the last failure to tell what an fsm needs. That stops only the rest of its cut.
    async fn plan<'a>(
        &'a self,
        global: &Global,
        client: &Client,
        saved: &'a Saved,
    ) -> Result<(Vec<Job<'a>>, Option<Failure>), Failure> {
        let (mut jobs, mut failed) = (Vec::new(), None::<Failure>);
        for (saved_as, its) in &saved.fsms {
            let fsm = self.name.as_ref().unwrap_or(saved_as);
            let mut has_other_plugin = false;
            let result = match client.exact().get_fsm(fsm).await {
                Err(error) if error.code() == Some(Code::NotFound) => Step::Created,
                Err(error) => return Err(error.into()),
                Ok(it) if is_awaiting(&it) && is_created_for(&it, its) => Step::Filled,
                Ok(it) if self.replace => {
                    has_other_plugin = it.plugin.0 != its.plugin().0;
                    Step::Replaced
                }
                Ok(it) if is_awaiting(&it) => {
                    let words =
                        format!("{fsm} waits for a restore with another plugin, config or limits");
                    let hint = format!(
                        "run that restore again with its `--id`, or `coracle fsm remove {fsm}`, which loses no state"
                    );
                    return Err(Failure::new(Exit::Conflict, words).hint(&hint));
                }
                Ok(it) if is_unseen(global, &it).await? => {
                    console::say(&format!(
                        "warning: {fsm} is kept even if it is unused: only a node with a replica can tell, and no endpoint has one"
                    ));
                    Step::Kept
                }
                Ok(it) => match is_ready_for(client, &it, its).await {
                    Ok(true) => Step::Filled,
                    // Without its leader, not even an fsm that waits for its restore says so.
                    Err(failure) if failure.is_outage() => {
                        if let Some(earlier) = failed.replace(unanswered(fsm, &failure)) {
                            earlier.print(global.json());
                        }
                        Step::Failed
                    }
                    _ if is_placed_afterwards(saved, saved_as)
                        && is_just_restored(client, fsm).await =>
                    {
                        Step::Placed
                    }
                    _ => Step::Kept,
                },
            };
            jobs.push(Job {
                fsm,
                result,
                index: None,
                stopped_by: None,
                has_other_plugin,
                saved: (saved_as, its),
            });
        }
        Ok((jobs, failed))
    }
}

/// Says how to repeat the restore from the same backup. The schedule may save the half restored fsms meanwhile, and that
/// backup would be the newest.
fn naming_backup(failure: Failure, id: &str) -> Failure {
    failure.then(&format!(
        "repeat it only with `--id {}`, since a newer backup would have what this restore has left",
        printable(id)
    ))
}

fn unanswered(fsm: &str, outage: &Failure) -> Failure {
    let words = format!("{fsm} exists, and may have no state: {}", outage.message());
    Failure::new(Exit::Unavailable, words)
        .hint("run the restore again when it answers; see `coracle health`")
}

/// The failure of an fsm that runs another plugin than the `saved` one. A plugin's own advice is for upgrades, and may lose data.
fn of_other_plugin(error: ClientError, fsm: &str, saved: DigestHex) -> Failure {
    let failure = Failure::from(error);
    match failure.has_code(Code::RestoreFailed) {
        true => failure.then(&format!(
            "{fsm} runs another plugin than the backup's: drop nothing to make the state fit, but run `coracle upgrade \
             {fsm} {saved}`, and then the restore again"
        )),
        false => failure,
    }
}

/// Says which states are about to be lost. It asks nothing, since scripts rely on that.
fn announce(saved: &Saved, jobs: &[&mut Job<'_>]) {
    let taken = times::moment(saved.inventory.time / 1_000_000);
    for job in jobs.iter().filter(|it| it.result == Step::Replaced) {
        console::say(&format!(
            "overwriting the state of {} with that of {} from {taken}",
            job.fsm, job.saved.0
        ));
    }
}

/// Reads all that will be needed, before anything changes. Answers the name of each job's upload.
async fn check(
    saved: &Saved,
    jobs: &[&mut Job<'_>],
    around: &Surroundings<'_>,
) -> Result<Vec<DigestHex>, Failure> {
    let fsms = jobs.iter().map(|it| it.saved.1);
    let unused = around.unused_plugins().into_iter().map(|it| it.0);
    for digest in BTreeSet::from_iter(fsms.clone().map(SavedFsm::plugin).chain(unused)) {
        saved.plugin(digest).await?;
    }
    let bytes = fsms
        .clone()
        .map(|it| it.chunks.bytes)
        .fold(0, u64::saturating_add);
    let (progress, mut uploads) = (
        Progress::new("checking", Unit::Bytes, Some(bytes)),
        Vec::new(),
    );
    for fsm in fsms {
        saved.index_above(fsm.header.last.index)?;
        uploads.push(upload::digest(saved, fsm, &progress).await?);
    }
    progress.finish();
    Ok(uploads)
}

impl Job<'_> {
    /// The flags that choose this fsm and no other.
    fn choice(&self) -> String {
        match (self.saved.0, self.fsm) {
            (saved_as, name) if saved_as == name => format!("--fsm {name}"),
            (saved_as, name) => format!("--fsm {saved_as} --as {name}"),
        }
    }

    /// Creates the fsm so that it waits for its restore. Where the cluster cannot do that, it serves meanwhile.
    async fn create(&self, client: &Client, saved: &Saved) -> Result<(), Failure> {
        let (name, fsm) = (self.fsm, self.saved.1);
        let (spec, index) = (creation(fsm), saved.index_above(fsm.header.last.index)?);
        let replicas = saved.replicas(self.saved.0);
        if replicas.is_some()
            && awaiting::create(client, name, &spec, index, replicas)
                .await?
                .is_ok()
        {
            return Ok(());
        }
        // Its state matters more than its number, which the cluster may be unable to take.
        let waiting = awaiting::create(client, name, &spec, index, None).await?;
        if let Err(warning) = &waiting {
            client.create_fsm_above(name, &spec, index).await?;
            console::say(warning);
        }
        if let Some(count) = replicas
            && let Err(error) = client.set_replicas(name, count).await
        {
            console::say(&format!(
                "warning: {name} does not get its number of replicas, {count}: {error}; see `coracle fsm place`"
            ));
        }
        Ok(())
    }

    /// What a restore that has failed for good leaves to do. An fsm that it has created goes again, if nothing is lost by that.
    async fn give_up(&self, client: &Client, error: ClientError) -> Result<Failure, Failure> {
        let (name, failure) = (self.fsm, Failure::from(error));
        if self.result == Step::Created && awaiting::remove_if_awaiting(client, name).await? {
            return Ok(failure);
        }
        let awaits = is_awaiting(&client.exact().get_fsm(name).await?);
        Ok(failure.hint(&match awaits {
            true => format!("it still has no state; `coracle fsm remove {name}` frees its name"),
            false => format!(
                "it stays and serves, since a client may have come between: `{} --replace` gives its commands up",
                self.choice()
            ),
        }))
    }

    async fn run(
        &mut self,
        client: &Client,
        (saved, image): (&Saved, DigestHex),
        around: &mut Surroundings<'_>,
    ) -> Result<(), Failure> {
        let (name, (saved_as, fsm)) = (self.fsm, self.saved);
        let saved_at = fsm.header.last.index;
        if self.result == Step::Placed {
            if !around.place(saved_as, name).await? {
                self.result = Step::Kept;
            }
            return Ok(());
        }
        around.plugin_of(name, fsm.plugin()).await?;
        // First, so that the fsm waits for as short a time as may be.
        upload::bring(client, saved, self.saved, image).await?;
        if self.result == Step::Created {
            self.create(client, saved).await?;
        }
        let fresh = self.result != Step::Replaced;
        let restored = client.restore_sized(name, Restore { image, fresh }, fsm.chunks.bytes);
        let index = match progress::during(&format!("restoring {name}"), restored).await {
            Ok(restored) => restored.index,
            Err(error)
                if fresh
                    && matches!(error.code(), Some(Code::RestoreFailed | Code::InitFailed)) =>
            {
                return Err(self.give_up(client, error).await?);
            }
            Err(error) if self.has_other_plugin => {
                return Err(of_other_plugin(error, name, DigestHex(fsm.plugin().0)));
            }
            Err(error) => return Err(error.into()),
        };
        self.index = Some(index);
        if index <= saved_at {
            console::say(&format!(
                "warning: the log of {name} is at {index} and was at {saved_at}, so fencing tokens may repeat; if they \
                 must not, remove the fsm and restore it again"
            ));
        }
        match fresh {
            true => around.place(saved_as, name).await.map(drop),
            false => Ok(()),
        }
    }
}

/// Whether a look at its log could only time out.
async fn is_unseen(global: &Global, fsm: &FsmInfo) -> Result<bool, Failure> {
    Ok(fsm.state == FsmState::Elsewhere && global.is_out_of_reach(&fsm.name).await?)
}

/// Whether an fsm is as a restore would have created it.
fn is_created_for(fsm: &FsmInfo, saved: &SavedFsm) -> bool {
    let wanted = creation(saved);
    (fsm.plugin, &fsm.config) == (wanted.plugin, &wanted.config)
        && wanted
            .limits
            .iter()
            .all(|(limit, it)| fsm.limits.get(limit) == Some(it))
}

/// Whether an fsm that serves is as an interrupted restore leaves it. The restore's entry checks again that it is unused.
async fn is_ready_for(client: &Client, fsm: &FsmInfo, saved: &SavedFsm) -> Result<bool, Failure> {
    let name = &fsm.name;
    Ok(is_created_for(fsm, saved)
        && client.barrier(name).await?.index > saved.header.last.index
        && client.snapshots(name).await?.snapshots.is_empty()
        && unused_log(client, name).await?.is_some())
}

fn creation(saved: &SavedFsm) -> CreateFsm {
    let spec = &saved.header.spec;
    CreateFsm {
        plugin: DigestHex(spec.plugin.0),
        config: spec.config.iter().cloned().collect(),
        limits: snapshot::limits_for_new(&saved.header),
    }
}

async fn is_just_restored(client: &Client, fsm: &str) -> bool {
    let log = unused_log(client, fsm).await.ok().flatten();
    log.is_some_and(|it| it.iter().any(is_restore))
}

fn report(global: &Global, saved: &Saved, jobs: &[Job<'_>]) -> Result<(), Failure> {
    if global.json() {
        return console::json(&serde_json::json!({ "id": saved.id, "fsms": jobs }));
    }
    let rows = jobs.iter().map(|job| {
        let result = match job.result {
            Step::Created | Step::Filled => "restored",
            Step::Placed => "exists; placed as in the backup",
            Step::Replaced => "state replaced",
            Step::Kept => "exists, and was left alone",
            Step::Failed => "failed",
        };
        let result = match job.stopped_by {
            Some(other) => format!("left alone, since it is linked with {other}, which has failed"),
            None => result.to_owned(),
        };
        let index = job.index.map(|it| it.to_string()).unwrap_or_default();
        vec![job.fsm.to_owned(), result, index]
    });
    let head = ["FSM", "RESULT", "INDEX"].map(str::to_owned).to_vec();
    console::data(&console::table(&Vec::from_iter(
        [head].into_iter().chain(rows),
    )))
}

/// Whether an fsm may be created on other nodes than it had: they were named, or all of them despite a default.
fn is_placed_afterwards(saved: &Saved, name: &str) -> bool {
    saved.placed(name).is_some()
        || saved.inventory.placement.is_some() && saved.replicas(name).is_none()
}

#[cfg(test)]
mod tests {
    use coracle_client::Problem;

    use super::*;

    #[test]
    fn a_failed_restore_keeps_its_hint_and_names_the_backup_to_repeat_it_from() {
        let failure = Failure::other("no leader").hint("see to it");
        let shown = naming_backup(failure, "2026-1a2b").json().to_string();
        let hint = "see to it; repeat it only with `--id 2026-1a2b`";
        assert!(shown.contains(hint), "{shown}");
    }

    #[test]
    fn a_refusal_by_another_plugin_names_the_upgrade_to_that_of_the_backup() {
        let saved = DigestHex([7; 32]);
        for (code, expected) in [(Code::RestoreFailed, true), (Code::Unavailable, false)] {
            let error = ClientError::Problem(Box::new(Problem::new(code, "no")));
            let shown = of_other_plugin(error, "bank", saved).json().to_string();
            let remedy = format!("`coracle upgrade bank {saved}`");
            assert_eq!(shown.contains(&remedy), expected, "{shown}");
        }
    }
}
