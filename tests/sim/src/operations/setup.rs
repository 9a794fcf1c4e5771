//! The initial cluster: two fsms with links in both directions, an fsm that awaits its restore, and an empty tenant.

use coracle_contract::{Digest, Limits};
use coracle_doubles::kv::declared::Variant;
use coracle_driver::directory::{
    DirectoryCommand, Founder, LinkStep, LinkTarget, NewFsm, NewLink, Plugin,
};
use coracle_driver::features::Feature;
use coracle_proto::GroupId;

use super::cluster::{Cluster, Engine, Proposal};
use super::stewards::NODE;
use crate::invariants::{Check, Violation, violated};

pub(super) const PAYER: &str = "payer";
/// The only fsm with tables.
pub(super) const PAYEE: &str = "payee";
pub(super) const AWAITING: &str = "awaiting";
pub(super) const EMPTY_TENANT: &str = "spare";
pub(super) const MISSING: &str = "spare/missing";

pub(super) const PAYER_GROUP: GroupId = GroupId(1);
pub(super) const PAYEE_GROUP: GroupId = GroupId(2);
pub(super) const AWAITING_GROUP: GroupId = GroupId(3);

pub(super) const PAYMENTS: &str = "payments";
/// The sender, name and receiver of each link.
pub(super) const LINKS: [(&str, &str, &str); 2] =
    [(PAYER, PAYMENTS, PAYEE), (PAYEE, "refunds", PAYER)];

#[derive(Debug)]
pub(super) struct Setup {
    /// Both running fsms have version 3, and the payer has paid 3.
    pub(super) cluster: Cluster,
    /// The states of payer and payee in versions 1 and 2. In each cut, the last payment is still queued.
    pub(super) cuts: Vec<[Digest; 2]>,
    /// The payer's state in version 0, before it had links.
    pub(super) unlinked: Digest,
}

/// The plugins that an fsm can run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Build {
    Previous,
    Initial,
    UniqueIndex,
    NewField,
}

impl Build {
    pub(super) fn plugin(self) -> Digest {
        let variant = Variant {
            has_index: self != Self::Previous,
            is_unique: self == Self::UniqueIndex,
            has_token: self == Self::NewField,
            ..Variant::default()
        };
        variant.plugin()
    }
}

pub(super) fn new_fsm(name: &str) -> NewFsm {
    let settings: &[&str] = match name {
        PAYEE => &["declared", "messages", "methods", "rows"],
        _ => &["messages", "methods"],
    };
    NewFsm {
        name: name.into(),
        plugin: Build::Initial.plugin(),
        config: settings
            .iter()
            .map(|key| ((*key).into(), String::new()))
            .collect(),
        limits: Limits::default(),
        nodes: vec![NODE],
    }
}

pub(super) fn payment() -> Proposal {
    Proposal::Command(
        PAYER_GROUP,
        format!("add money -1;ask {PAYMENTS} (add money 1)(add $ 1)"),
    )
}

impl Setup {
    pub(super) fn new(engine: &mut Engine) -> Result<Self, Violation> {
        let mut builder = Builder {
            engine,
            cluster: Cluster::default(),
        };
        builder.found_cluster()?;
        builder.order(DirectoryCommand::CreateFsm(new_fsm(PAYER)))?;
        builder.order(DirectoryCommand::CreateFsm(new_fsm(PAYEE)))?;
        builder.order(DirectoryCommand::CreateFsmForRestore {
            fsm: new_fsm(AWAITING),
            base: 0,
        })?;
        builder.settle()?;
        let unlinked = builder.export(PAYER_GROUP);
        for ((_, link, _), (from, to)) in LINKS
            .into_iter()
            .zip([(PAYER_GROUP, PAYEE_GROUP), (PAYEE_GROUP, PAYER_GROUP)])
        {
            builder.order(DirectoryCommand::Links(LinkStep::Link(NewLink::new(
                from,
                link,
                LinkTarget::Fsm(to),
            ))))?;
        }
        builder.settle()?;
        let mut cuts = Vec::new();
        for version in 1..=3 {
            let command = format!("put version {version}");
            builder.commit(Proposal::Command(
                PAYEE_GROUP,
                format!("{command};insert left key {version}"),
            ))?;
            builder.commit(Proposal::Command(PAYER_GROUP, command))?;
            builder.commit(payment())?;
            cuts.extend(
                (version < 3)
                    .then(|| [PAYER_GROUP, PAYEE_GROUP].map(|group| builder.export(group))),
            );
            builder.settle()?;
        }
        Ok(Self {
            cluster: builder.cluster,
            cuts,
            unlinked,
        })
    }
}

struct Builder<'a> {
    engine: &'a mut Engine,
    cluster: Cluster,
}

impl Builder<'_> {
    fn found_cluster(&mut self) -> Check {
        let founder = Founder {
            node: NODE,
            quic: "127.0.0.1:1".into(),
            http: "http://127.0.0.1:2".into(),
        };
        self.order(DirectoryCommand::FoundCluster {
            cluster: "model".into(),
            founders: vec![founder],
        })?;
        let members = self.engine.directory(&self.cluster).members.index;
        for feature in [
            Feature::History,
            Feature::Messages,
            Feature::Operations,
            Feature::Restores,
        ] {
            self.order(DirectoryCommand::UseFeature {
                name: feature.name().into(),
                members,
            })?;
        }
        for build in [
            Build::Previous,
            Build::Initial,
            Build::UniqueIndex,
            Build::NewField,
        ] {
            let plugin = Plugin {
                name: "bank".into(),
                version: "1".into(),
                bytes: 1,
            };
            self.order(DirectoryCommand::RegisterPlugin {
                digest: build.plugin(),
                plugin,
            })?;
        }
        self.order(DirectoryCommand::SetTenant {
            name: EMPTY_TENANT.into(),
            quotas: Default::default(),
        })
    }

    fn order(&mut self, command: DirectoryCommand) -> Check {
        self.commit(Proposal::Directory(command))
    }

    fn commit(&mut self, proposal: Proposal) -> Check {
        let id = self.engine.intern(proposal);
        match self.engine.commit(&mut self.cluster, id)? {
            true => Ok(()),
            false => violated(
                "the setup succeeds",
                format!("{:?}", self.engine.proposal(id)),
            ),
        }
    }

    fn settle(&mut self) -> Check {
        for proposal in self.engine.wishes(&self.cluster)?.immediate {
            self.engine.commit(&mut self.cluster, proposal)?;
        }
        self.engine.run_couriers(&mut self.cluster).map(drop)
    }

    fn export(&self, group: GroupId) -> Digest {
        let log = self.engine.log(&self.cluster, group);
        self.engine
            .logs
            .export(log.expect("invariant: the fsm was created"))
    }
}
