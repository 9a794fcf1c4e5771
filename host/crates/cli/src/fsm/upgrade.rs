//! `coracle upgrade`: replaces the plugin of a running fsm.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use coracle_client::{Checked, Client, ClientError, Code, DigestHex, Probation, Upgraded};
use coracle_contract::printable;

use super::{resolve, unchanged};
use crate::{
    Failure, Global, console, methods, plan, rollback, times, upgrade_status, verification,
};

#[derive(Debug, Args)]
#[command(after_help = "\
Waits until the new plugin is serving requests, and prints the log index at which all nodes switched to it.

The upgrade is first tested on a copy of the state, while commands continue. If the new plugin cannot restore
the state, or if it is the same build and the state changes when restored and saved again, nothing changes and
the exit code is 9. --plan shows which rollbacks remain possible. A file that was built from the same source
as the running plugin counts as the same build, so the previous version stays available for a rollback.

If tables change, the old plugin serves until all rows are converted and all indexes are built. The
cluster continues that work if this command is interrupted. `coracle fsm show` reports the progress,
and --cancel stops the upgrade. --timeout then limits only the time without progress.

Examples:
  coracle upgrade kv kv-v2.wasm --plan
  coracle upgrade kv kv-v2.wasm
  coracle upgrade jobs queue.wasm --probation 5% --probation-for 1h")]
pub(crate) struct Upgrade {
    /// The name of the fsm
    fsm: String,
    /// The new plugin: a file, or the name, digest or digest prefix of an uploaded plugin
    #[arg(required_unless_present = "cancel")]
    plugin: Option<PathBuf>,
    /// Cancel the upgrade or code rollback that is converting tables
    #[arg(long, conflicts_with_all = ["plugin", "force", "plan", "probation", "drop_timers"])]
    cancel: bool,
    /// Skip the dry run on a copy of the state
    #[arg(long)]
    force: bool,
    /// Drop the timers whose method the new plugin lacks, instead of refusing the upgrade
    #[arg(long, conflicts_with_all = ["plan", "probation"])]
    drop_timers: bool,
    /// Only show what would change: methods, fields, use of limits, and the answers to the latest commands
    #[arg(long, conflicts_with_all = ["force", "probation"])]
    plan: bool,
    /// Roll back automatically if more than this percentage of calls trap or exceed a limit during the probation period
    #[arg(long, value_name = "PERCENT", value_parser = percent, conflicts_with = "force")]
    probation: Option<u8>,
    /// The length of the probation period [default: 10m]
    #[arg(long, value_name = "TIME", value_parser = times::lifetime, requires = "probation")]
    probation_for: Option<Duration>,
    /// The minimum number of calls before the probation can trigger a rollback [default: 20]
    #[arg(long, value_name = "N", requires = "probation")]
    probation_calls: Option<u64>,
}

fn percent(text: &str) -> Result<u8, String> {
    let share = text.strip_suffix('%').unwrap_or(text).parse().ok();
    share
        .filter(|percent| *percent < 100)
        .ok_or_else(|| "expected a whole number from 0% to 99%".into())
}

impl Upgrade {
    fn probation(&self) -> Option<Probation> {
        let mut terms = Probation::new(self.probation?);
        terms.min_calls = self.probation_calls.unwrap_or(terms.min_calls);
        if let Some(time) = self.probation_for {
            terms.duration_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        }
        Some(terms)
    }

    pub(crate) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let (Some(plugin), false) = (&self.plugin, self.cancel) else {
            return upgrade_status::cancel(&global.client()?, &self.fsm, global).await;
        };
        let client = global.replica_client(&self.fsm).await?;
        let running = match client.get_fsm(&self.fsm).await {
            Ok(fsm) => unchanged::running_plugin(&client, &fsm)
                .await
                .ok()
                .or(Some(fsm.plugin)),
            Err(_) => None,
        };
        if !self.plan {
            coracle_client::check_fsm_name(&self.fsm).map_err(|e| Failure::usage(e.to_string()))?;
        }
        let plugin = unchanged::resolve_against(&client, &self.fsm, plugin, running).await?;
        if self.plan {
            return plan::show(&client, &self.fsm, plugin, global).await;
        }
        if self.probation.is_some() {
            warn_about_probation(&client, &self.fsm, plugin).await;
        }
        let upgrade = async {
            match self.drop_timers {
                true => {
                    let request = client.upgrade_dropping_timers(&self.fsm, plugin, self.force);
                    follow(&client, &self.fsm, request).await
                }
                false => {
                    upgrade_with(&client, &self.fsm, plugin, self.force, self.probation()).await
                }
            }
        };
        let upgraded = with_warnings(&client, &self.fsm, running, upgrade).await?;
        if self.probation.is_some() && running != Some(plugin) {
            console::message(&format!(
                "the upgrade is on probation and may be rolled back automatically: see `coracle fsm history {}` \
                 for the result",
                self.fsm
            ));
        }
        if global.json() {
            console::json(&upgraded)
        } else {
            let what = format!("{} runs the new plugin from", self.fsm);
            console::index(upgraded.done.index, &what)
        }
    }
}

/// Warns about the losses of a rollback, and the events after which a failed probation cannot roll back.
async fn warn_about_probation(client: &Client, fsm: &str, plugin: DigestHex) {
    match client.outline_upgrade(fsm, plugin).await {
        Ok(plan) => {
            for loss in &plan.way_back.losses {
                console::message(&format!(
                    "warning: if this upgrade is rolled back, {}",
                    printable(loss)
                ));
            }
            for event in &plan.way_back.closes_when {
                console::message(&format!(
                    "warning: the probation cannot roll back when {}",
                    printable(event)
                ));
            }
        }
        // Older nodes reject the request, and the upgrade itself reports a missing fsm or permission.
        Err(error)
            if matches!(
                error.code(),
                Some(Code::BadRequest | Code::NotFound | Code::Forbidden | Code::Unauthorized)
            ) => {}
        Err(error) => console::message(&format!(
            "warning: cannot check whether the probation can roll back: {error}"
        )),
    }
}

/// Runs an upgrade from the plugin `running`, and warns if it cannot be undone or may leave timers dormant.
pub(super) async fn with_warnings(
    client: &Client,
    fsm: &str,
    running: Option<DigestHex>,
    upgrade: impl Future<Output = Result<Checked<Upgraded>, Failure>>,
) -> Result<Checked<Upgraded>, Failure> {
    let before = methods::fetch(client, fsm).await;
    let upgraded = upgrade.await?;
    rollback::warn_if_unrecorded(client, fsm, running).await;
    if let Some((old, _)) = before
        && let Some((new, timers)) = methods::fetch(client, fsm).await
        && timers.pending + timers.dormant > 0
    {
        for name in methods::incompatible_timers(&old, &new) {
            console::message(&format!(
                "warning: the timer method `{name}` takes different arguments now. Its existing \
                 timers may fail and stay dormant until you upgrade to a plugin that accepts their arguments; \
                 see `coracle status`"
            ));
        }
    }
    Ok(upgraded)
}

/// Uploads the plugin if it is a file, and upgrades the fsm to it.
pub(crate) async fn upgrade(
    client: &Client,
    fsm: &str,
    plugin: &Path,
    force: bool,
) -> Result<Checked<Upgraded>, Failure> {
    coracle_client::check_fsm_name(fsm).map_err(|e| Failure::usage(e.to_string()))?;
    let digest = resolve(client, plugin).await?;
    upgrade_with(client, fsm, digest, force, None).await
}

pub(super) async fn upgrade_with(
    client: &Client,
    fsm: &str,
    digest: DigestHex,
    force: bool,
    probation: Option<Probation>,
) -> Result<Checked<Upgraded>, Failure> {
    match probation {
        Some(terms) => {
            follow(
                client,
                fsm,
                client.upgrade_on_probation(fsm, digest, &terms),
            )
            .await
        }
        None => follow(client, fsm, client.upgrade_checked(fsm, digest, force)).await,
    }
}

/// Shows the progress of an upgrade, and warns about the checks that it has missed.
async fn follow(
    client: &Client,
    fsm: &str,
    request: impl Future<Output = Result<Checked<Upgraded>, ClientError>>,
) -> Result<Checked<Upgraded>, Failure> {
    let label = format!("upgrading {fsm}");
    let upgraded = upgrade_status::during(client, fsm, &label, request).await?;
    if let Some(why) = &upgraded.done.unsaved {
        let why = console::printable_lines(why, "  ");
        console::message(&format!(
            "warning: the old plugin could not save its state: {why}\nThe new plugin replayed all commands \
             since the last snapshot. If it handles them differently, the state has changed."
        ));
    }
    let verification = upgraded.verification.as_ref();
    if !verification.is_some_and(|verification| verification.verified) {
        console::message(&format!(
            "{fsm} is upgraded, {}",
            verification::describe(verification)
        ));
    }
    Ok(upgraded)
}
