//! Feature negotiation: a new wire or log format is used only once all nodes support it (docs/internals/formats.md).
//!
//! Each node advertises its features in its hello. Before a feature's first use, [`FeatureSupport::first_use`] finds
//! the nodes that lack it. If there are none, the directory permanently records the feature as in use, and nodes that
//! lack it can no longer connect. Until then nothing new is written, so every node can be downgraded.
//!
//! A *rewind* is an operator's request to set the replicated time back after a clock error. The *directory* is the
//! cluster's replicated metadata, kept by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use coracle_proto::{Index, NodeId};

use crate::directory::{DirectoryCommand, DirectoryState};

macro_rules! features {
    ($($(#[$doc:meta])* $feature:ident = $name:literal,)*) => {
        /// A capability whose data older releases cannot read.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Feature {
            $($(#[$doc])* $feature,)*
        }

        impl Feature {
            /// All features that this release supports.
            pub const ALL: &[Self] = &[$(Self::$feature),*];

            /// Returns the stable name used in hellos and in the directory.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$feature => $name,)*
                }
            }
        }
    };
}

features! {
    /// The directory records that the cluster was migrated: see [`tokenless`](crate::tokenless).
    Tokenless = "tokenless",
    /// The log of an fsm may begin above 1: see [`DirectoryCommand::CreateFsmAbove`].
    IndexAbove = "index-above",
    /// Entries that rewind time. Supporting nodes also compare their clocks, which writes nothing and so needs no
    /// activation.
    Clocks = "clocks",
    /// Access tokens may have the role [`Monitor`](crate::directory::Role::Monitor). Supporting nodes also report their
    /// status to peers on request.
    Monitor = "monitor",
    /// The directory may have a host name as the address of a node.
    HostNames = "host-names",
    /// Plugins that import the interface `methods`, and with them timers, events and waiting; the limits `timer_bytes`
    /// and `event_bytes`.
    Methods = "methods",
    /// The directory has the [history](crate::directory::History) of fsms, and their logs may have rollbacks.
    History = "history",
    /// Supporting nodes report slow commands and counters to peers. This writes nothing and needs no activation.
    Observe = "observe",
    /// The directory may have a schedule of backups.
    Backups = "backups",
    /// Overdue timers fire in order of due time, including timers set meanwhile. Hooks follow a rewind.
    TimerOrder = "timer-order",
    /// An fsm may wait for the restore that gives it its first state: see [`DirectoryCommand::CreateFsmForRestore`].
    Restores = "restores",
    /// The directory has the [lineage](crate::directory::Lineage) of the cluster, and what the schedule has verified.
    VerifiedBackups = "verified-backups",
    /// Fsms may have a [number of replicas](crate::directory::ReplicaSet), and the directory may have placement rules.
    /// Supporting nodes also report their load and leaderships to peers.
    Placement = "placement",
    /// One request to the leader of group 0 may create many fsms.
    CreateMany = "create-many",
    /// Plugins that import the interface `store`, and with them snapshots that have rows; the limit and the quota
    /// `store_bytes`.
    Store = "store",
    /// The directory, logs and snapshots may have [links](crate::links); the quota `message_bytes`.
    Messages = "messages",
    /// Supporting nodes retire an fsm that awaits its restore, at a peer's request. This writes no new format.
    CancelRestore = "cancel-restore",
    /// Fsms may run under the contract that [compares timers by value](coracle_contract::timer_values).
    TimerValues = "timer-values",
    /// Plugins that declare their tables, [migration entries](crate::migration), and snapshots with internal tables.
    SchemaChanges = "schema-changes",
    /// The directory, logs and snapshots may have [operations](crate::operations).
    Operations = "operations",
    /// The formats that keep work from being lost or stuck, which docs/internals/formats.md lists.
    Progress = "progress",
    /// Plugins that import the interface `rows`.
    Rows = "rows",
    /// The corrected rules for applying entries, which docs/internals/formats.md lists.
    Corrections = "corrections",
    /// Further corrected rules for applying entries, which docs/internals/formats.md lists.
    Safeguards = "safeguards",
    /// The entries that wake commands at a full queue, and that change a backup schedule conditionally.
    Contention = "contention",
    /// The cluster has adopted [version 0.5](crate::version), which covers all that is new in that release.
    Version5 = "version-5",
}

impl Feature {
    /// The features that a restore may need. Every release with [`Progress`](Self::Progress) supports them, and every
    /// release with [`Operations`](Self::Operations) supports all but the first.
    const FOR_RESTORES: [Self; 9] = [
        Self::Rows,
        Self::IndexAbove,
        Self::Restores,
        Self::Placement,
        Self::Methods,
        Self::Store,
        Self::Messages,
        Self::TimerValues,
        Self::SchemaChanges,
    ];

    /// Returns the features that need no answer from any node, because no release without them can connect.
    pub fn guaranteed(directory: &DirectoryState) -> &'static [Self] {
        match directory.uses(Self::Operations) {
            true if directory.uses(Self::Progress) => &Self::FOR_RESTORES,
            true => &Self::FOR_RESTORES[1..],
            false => &[],
        }
    }

    /// Returns the feature names that this release advertises.
    pub fn names() -> BTreeSet<String> {
        Self::ALL
            .iter()
            .map(|feature| feature.name().to_owned())
            .collect()
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The features that each node of the cluster currently advertises.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeatureSupport {
    /// The index of the last membership change before the features were collected.
    members: Index,
    /// The features of each node, or `None` if the node is unreachable.
    advertised: BTreeMap<NodeId, Option<BTreeSet<String>>>,
    /// See [`Feature::guaranteed`].
    guaranteed: &'static [Feature],
}

/// The error returned when some nodes prevent the first use of a feature.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot enable the feature {feature} until every node is reachable and supports it: {}", self.remedies())]
pub struct FeatureUnavailable {
    pub feature: Feature,
    /// Nodes whose release does not support the feature.
    pub older: Vec<NodeId>,
    /// Unreachable nodes. They may return with an older release, whatever they advertised before.
    pub silent: Vec<NodeId>,
}

impl FeatureUnavailable {
    fn remedies(&self) -> String {
        let kinds = [
            (&self.older, "upgrade", ""),
            (&self.silent, "start or remove", " (unreachable)"),
        ];
        let kinds = kinds.iter().filter(|(nodes, ..)| !nodes.is_empty());
        let remedies = kinds.map(|(nodes, remedy, detail)| {
            let nodes: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
            format!("{remedy} {}{detail}", nodes.join(", "))
        });
        remedies.collect::<Vec<_>>().join("; ")
    }
}

impl FeatureSupport {
    /// Collects the features of all nodes in the directory, since every role applies the log of group 0.
    ///
    /// `system` adds the members of group 0, which may still need the vote of a node that the directory has dropped.
    /// `advertised` returns the features that a node advertises on a live connection.
    pub fn take(
        directory: &DirectoryState,
        system: impl IntoIterator<Item = NodeId>,
        advertised: impl Fn(NodeId) -> Option<BTreeSet<String>>,
    ) -> Self {
        let nodes = directory.members.nodes.keys().copied().chain(system);
        Self {
            members: directory.members.index,
            advertised: nodes.map(|node| (node, advertised(node))).collect(),
            guaranteed: Feature::guaranteed(directory),
        }
    }

    /// Leaves out nodes that will never run again.
    #[must_use]
    pub fn without(mut self, lost: &BTreeSet<NodeId>) -> Self {
        self.advertised.retain(|node, _| !lost.contains(node));
        self
    }

    /// The nodes that were counted, in ascending order.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.advertised.keys().copied()
    }

    /// Returns the features that any node advertises, including those unknown to this release.
    pub fn features(&self) -> BTreeSet<String> {
        self.advertised
            .values()
            .flatten()
            .flatten()
            .cloned()
            .collect()
    }

    /// Returns the nodes that do not advertise `feature`, in ascending order.
    pub fn lacking(&self, feature: &str) -> impl Iterator<Item = NodeId> {
        let names = move |advertised: &BTreeSet<String>| advertised.contains(feature);
        let is_guaranteed = self.guaranteed.iter().any(|known| known.name() == feature);
        let lacking = self.advertised.iter().filter(move |_| !is_guaranteed);
        let lacking =
            lacking.filter(move |(_, advertised)| !advertised.as_ref().is_some_and(names));
        lacking.map(|(node, _)| *node)
    }

    /// The command that records a feature as in use. The directory refuses it if a node has joined in the meantime.
    pub fn first_use(&self, feature: Feature) -> Result<DirectoryCommand, FeatureUnavailable> {
        let answers = |node: &NodeId| self.advertised[node].is_some();
        let (older, silent): (Vec<_>, Vec<_>) = self.lacking(feature.name()).partition(answers);
        if !older.is_empty() || !silent.is_empty() {
            return Err(FeatureUnavailable {
                feature,
                older,
                silent,
            });
        }
        Ok(DirectoryCommand::UseFeature {
            name: feature.name().to_owned(),
            members: self.members,
        })
    }
}

/// The former name of `FeatureSupport`.
#[deprecated(note = "renamed to `FeatureSupport`")]
pub use FeatureSupport as Census;
/// The former name of `FeatureUnavailable`.
#[deprecated(note = "renamed to `FeatureUnavailable`")]
pub use FeatureUnavailable as Lacking;

#[cfg(test)]
pub(crate) mod tests {
    use coracle_contract::{Environment, Fault, Machine as _, write_commands};

    use super::*;
    use crate::directory::{Directory, DirectoryCommand as C, Founder, NodeRole, Refusal};

    const FEATURE: Feature = Feature::Tokenless;

    /// A cluster whose nodes 1, 2, ... have these roles.
    pub(crate) fn cluster(roles: &[NodeRole]) -> DirectoryState {
        let founders = (1..=roles.len() as u64).map(|node| Founder {
            node: NodeId(node),
            quic: format!("q{node}"),
            http: format!("h{node}"),
        });
        let (cluster, founders) = ("c".into(), founders.collect());
        let mut state = DirectoryState::default();
        state
            .apply(1, 0, C::FoundCluster { cluster, founders })
            .expect("is founded");
        for (node, role) in state.members.nodes.values_mut().zip(roles) {
            node.role = *role;
        }
        state
    }

    fn mixed() -> DirectoryState {
        cluster(&[
            NodeRole::Voter,
            NodeRole::Voter,
            NodeRole::Learner,
            NodeRole::Witness,
        ])
    }

    fn all_name_it(state: &DirectoryState) -> C {
        let census = FeatureSupport::take(state, [], |_| Some(Feature::names()));
        census.first_use(FEATURE).expect("nobody lacks it")
    }

    #[test]
    fn a_feature_waits_for_every_node_whatever_its_role() {
        for old in (1..=4).map(NodeId) {
            let advertised = |node| {
                Some(if node == old {
                    BTreeSet::new()
                } else {
                    Feature::names()
                })
            };
            let refused = FeatureSupport::take(&mixed(), [], advertised).first_use(FEATURE);
            assert_eq!(refused.expect_err("one lacks it").older, [old]);
        }
    }

    #[test]
    fn the_refusal_names_who_lacks_it_and_what_to_do() {
        let advertised = |node: NodeId| match node.0 {
            1 => Some(Feature::names()),
            2 | 4 => Some(BTreeSet::new()),
            _ => None,
        };
        let refused = FeatureSupport::take(&mixed(), [], advertised).first_use(FEATURE);
        assert_eq!(
            refused.expect_err("three lack it").to_string(),
            "cannot enable the feature tokenless until every node is reachable and supports it: \
             upgrade n2, n4; start or remove n3 (unreachable)"
        );
    }

    #[test]
    fn with_operations_in_use_a_restore_waits_for_no_silent_node() {
        let mut state = mixed();
        let may_use = |state: &DirectoryState, feature| {
            let census = FeatureSupport::take(state, [], |node| (node.0 != 2).then(Feature::names));
            census.first_use(feature).is_ok()
        };
        assert!(!may_use(&state, Feature::Restores));
        state.features.insert(Feature::Operations.name().to_owned());
        assert!(may_use(&state, Feature::Restores) && may_use(&state, Feature::Store));
        assert!(!may_use(&state, Feature::Tokenless) && !may_use(&state, Feature::Rows));
        state.features.insert(Feature::Progress.name().to_owned());
        assert!(may_use(&state, Feature::Rows));
    }

    #[test]
    fn a_dropped_node_counts_as_long_as_group_0_has_it() {
        let advertised = |node: NodeId| (node.0 < 9).then(Feature::names);
        let refused = FeatureSupport::take(&mixed(), [NodeId(9)], advertised).first_use(FEATURE);
        assert_eq!(refused.expect_err("it may vote").silent, [NodeId(9)]);
    }

    #[test]
    fn what_only_a_newer_node_names_holds_nothing_up_and_is_shown() {
        let advertised = |node: NodeId| {
            let mut names = Feature::names();
            names.extend((node.0 == 2).then(|| "unheard-of".to_owned()));
            Some(names)
        };
        let census = FeatureSupport::take(&mixed(), [], advertised);
        assert!(census.first_use(FEATURE).is_ok());
        assert!(census.features().contains("unheard-of"));
        assert!(census.lacking("unheard-of").eq([1, 3, 4].map(NodeId)));
    }

    #[test]
    fn only_the_first_use_changes_the_format_of_the_directory() {
        let mut state = mixed();
        let command = all_name_it(&state);
        assert_eq!((state.uses(FEATURE), state.encode()[0]), (false, 3));
        state.apply(2, 0, command).expect("is recorded");
        assert_eq!((state.uses(FEATURE), state.encode()[0]), (true, 5));
        assert_eq!(DirectoryState::decode(&state.encode()), Ok(state));
    }

    #[test]
    fn a_census_from_before_a_change_of_the_members_is_worth_nothing() {
        let mut state = mixed();
        let command = all_name_it(&state);
        state.members.index = 2;
        let refused = state.apply(3, 0, command);
        assert!(matches!(refused, Err(Refusal::OtherIndex { .. })));
        assert!(!state.uses(FEATURE));
    }

    #[test]
    fn a_release_that_lacks_a_feature_in_use_stops_applying() {
        let name = "unheard-of".to_owned();
        let command = C::UseFeature { name, members: 0 }.encode();
        let mut frame = Vec::new();
        write_commands(&mut frame, [command.as_slice()].into_iter());
        let mut directory = Directory::start(0, None, None).expect("starts");
        let (index, time, seed) = (1, 0, [0; 32]);
        let applied = directory.apply(&Environment { index, time, seed }, &frame);
        assert!(
            matches!(applied, Err(Fault::Unsupported(detail)) if detail.contains("unheard-of"))
        );
    }

    #[test]
    fn names_are_short_words_and_differ() {
        assert_eq!(Feature::names().len(), Feature::ALL.len());
        // The other fields of the handshake may use 256 of its 1024 bytes.
        let bytes: usize = Feature::ALL
            .iter()
            .map(|feature| feature.name().len() + 1)
            .sum();
        assert!(bytes <= 768, "{bytes}");
    }
}
