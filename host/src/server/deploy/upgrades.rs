//! Another plugin or other limits for a running fsm, at the leader of its group. Both are the same entry, which says
//! all that its state machine runs with from then on.

use std::collections::BTreeMap;
use std::sync::Arc;

use coracle_client::{Checked, Code, DigestHex, LimitsSet, Outcome, Upgraded};
use coracle_contract::{Digest, Limits, MachineSpec};
use coracle_driver::directory::DirectoryCommand;
use coracle_driver::features::Feature;
use coracle_driver::payload::Body;
use coracle_proto::{GroupId, Index, ReadMode};
use tokio::time::{Duration, Instant, timeout_at};
use tracing::warn;

use crate::api::ApiError;
use crate::server::deploy::turns::Turns;
use crate::server::deploy::verifier::{Verifier, forced};
use crate::server::features::Features;
use crate::server::known::Known;
use crate::server::library::Library;
use crate::server::parts::Parts;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::reply::Entered;
use crate::server::rpc::{Failure, Why, request};
use crate::server::settings::Settings;

/// How long a change that has begun is waited for, whatever its client does.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(600);

/// Changes the plugin and the limits of fsms.
#[derive(Debug)]
pub(crate) struct Upgrades {
    known: Arc<Known>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    library: Arc<Library>,
    settings: Arc<Settings>,
    features: Arc<Features>,
    turns: Arc<Turns>,
    verifier: Arc<Verifier>,
}

impl Upgrades {
    pub(crate) fn new(
        parts: &Parts,
        features: &Arc<Features>,
        turns: &Arc<Turns>,
        verifier: &Arc<Verifier>,
    ) -> Arc<Self> {
        Arc::new(Self {
            known: Arc::clone(&parts.known),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            library: Arc::clone(&parts.library),
            settings: Arc::clone(&parts.settings),
            features: Arc::clone(features),
            turns: Arc::clone(turns),
            verifier: Arc::clone(verifier),
        })
    }

    pub(crate) async fn upgrade(
        self: &Arc<Self>,
        name: String,
        plugin: DigestHex,
        force: bool,
        deadline: Instant,
    ) -> Result<Checked<Upgraded>, ApiError> {
        let (group, plugin) = (
            self.router.group_of(&name, deadline).await?,
            Digest(plugin.0),
        );
        let verification = match force {
            true => forced(),
            false => {
                self.verifier
                    .rehearse((&name, group), plugin, deadline)
                    .await?
            }
        };
        let upgrade = request::Upgrade {
            group,
            name: name.clone(),
            plugin,
        };
        let upgraded = self
            .router
            .at_leader(upgrade, deadline, |it| self.upgrade_here(it, deadline));
        let Entered { index, unsaved } = upgraded.await.map_err(|failure| failure.of(&name))?;
        let unsaved = unsaved.map(|why| why.to_string());
        if self.known.worker(group).is_some() {
            self.replicas.wait_applied(group, index, deadline).await?;
        }
        Ok(Checked::new(
            Upgraded { index, unsaved },
            Some(verification),
        ))
    }

    pub(crate) async fn set_limits(
        self: &Arc<Self>,
        name: String,
        limits: BTreeMap<String, u64>,
        deadline: Instant,
    ) -> Result<LimitsSet, ApiError> {
        let group = self.router.group_of(&name, deadline).await?;
        let set = request::SetLimits {
            group,
            name: name.clone(),
            limits,
        };
        let set = self
            .router
            .at_leader(set, deadline, |it| self.limit_here(it, deadline));
        let index = set.await.map_err(|failure| failure.of(&name))?.index;
        if self.known.worker(group).is_some() {
            self.replicas.wait_applied(group, index, deadline).await?;
        }
        Ok(LimitsSet { index })
    }

    pub(crate) async fn upgrade_here(
        self: &Arc<Self>,
        request::Upgrade {
            group,
            name,
            plugin,
        }: request::Upgrade,
        deadline: Instant,
    ) -> Result<Entered, Failure> {
        self.replicas.check_leads(group)?;
        self.replicas
            .read_point(group, ReadMode::Index, deadline)
            .await?;
        // From now on it stays on every node that has it.
        let plan = DirectoryCommand::PlanUpgrade { group, plugin };
        self.router.record(plan, deadline).await?;
        self.library.stage_everywhere(plugin, deadline).await?;
        let this = Arc::clone(self);
        let upgrade = move |current, _, deadline| async move {
            let entry = Body::Activate(MachineSpec { plugin, ..current });
            this.replicas.host_entry(group, entry, deadline).await
        };
        self.change(group, &name, deadline, upgrade).await
    }

    /// Has an fsm go on under other limits from its next entry on; if it cannot, it keeps those it has.
    pub(crate) async fn limit_here(
        self: &Arc<Self>,
        request::SetLimits {
            group,
            name,
            limits,
        }: request::SetLimits,
        deadline: Instant,
    ) -> Result<Entered, Failure> {
        self.replicas.check_leads(group)?;
        let this = Arc::clone(self);
        let limit = move |current, seen, deadline| async move {
            this.limit(group, current, seen, &limits, deadline).await
        };
        self.change(group, &name, deadline, limit).await
    }

    /// Makes a change when its turn has come. It is given what the group runs, how far its log is committed, and a
    /// deadline of its own.
    ///
    /// It goes on when its client has given up. Otherwise a tenant could ask for 300 MB, hang up while that entry is on its way,
    /// and ask for something that fails: the second change would see the old 10 MB, and have the directory count those.
    async fn change<F>(
        &self,
        group: GroupId,
        name: &str,
        deadline: Instant,
        change: impl FnOnce(MachineSpec, Index, Instant) -> F,
    ) -> Result<Entered, Failure>
    where
        F: Future<Output = Result<Entered, Failure>> + Send + 'static,
    {
        let turn = self.turns.turn(group, deadline).await?;
        let seen = self
            .replicas
            .read_point(group, ReadMode::Index, deadline)
            .await?;
        self.replicas.wait_applied(group, seen, deadline).await?;
        let current = self
            .known
            .worker(group)
            .and_then(|status| status.spec.clone());
        let current = current.ok_or_else(|| Why::Starting { fsm: name.into() })?;
        let change = change(current, seen, deadline.max(Instant::now() + CHANGE_TIMEOUT));
        let task = tokio::spawn(async move {
            let _turn = turn;
            change.await
        });
        match timeout_at(deadline, task).await {
            Ok(Ok(changed)) => changed,
            _ => Err(Failure::unknown(format!(
                "the change of {name} is still under way"
            ))),
        }
    }

    async fn limit(
        &self,
        group: GroupId,
        current: MachineSpec,
        seen: Index,
        changes: &BTreeMap<String, u64>,
        deadline: Instant,
    ) -> Result<Entered, Failure> {
        let had = current.limits;
        let bad = |wrong| Failure::not_applied(Code::BadRequest, format!("limits: {wrong}"));
        let limits = had.with(changes).map_err(|error| bad(error.to_string()))?;
        let allowed = self.settings.file.check_limits(&limits, Some(&had));
        allowed.map_err(bad)?;
        if !limits.suit_older_nodes() {
            self.features
                .use_feature(Feature::Methods, deadline)
                .await?;
        }
        // Its tenant answers for the larger ones until it is known which it has.
        let either = Limits {
            memory_bytes: limits.memory_bytes.max(had.memory_bytes),
            snapshot_bytes: limits.snapshot_bytes.max(had.snapshot_bytes),
            ..limits
        };
        let note = |limits| {
            self.router.record(
                DirectoryCommand::SetLimits {
                    group,
                    limits,
                    seen,
                },
                deadline,
            )
        };
        note(either).await?;
        let spec = MachineSpec { limits, ..current };
        let entry = Body::Activate(spec);
        let activated = self.replicas.host_entry(group, entry, deadline).await;
        let has = match &activated {
            Ok(_) => limits,
            Err(failure) if failure.outcome() == Outcome::NotApplied => had,
            Err(_) => either,
        };
        if has != either
            && let Err(failure) = note(has).await
        {
            warn!(%group, %failure, "the directory has limits of an fsm that it had for a moment");
        }
        activated
    }
}
