//! Constructs the services that handle requests from clients, peers and operators.

use std::sync::Arc;

use crate::server::adoption::Adoption;
use crate::server::backups::inventory::InventoryBuilder;
use crate::server::backups::schedule::Schedules;
use crate::server::backups::states::States;
use crate::server::clocks::Clocks;
use crate::server::clocks::rewind::TimeCorrector;
use crate::server::components::Components;
use crate::server::configurator::Configurator;
use crate::server::data::commands::Commands;
use crate::server::data::feeds::Feeds;
use crate::server::data::inspection::Inspector;
use crate::server::data::meter::Meter;
use crate::server::data::methods::Methods;
use crate::server::data::queries::Queries;
use crate::server::data::throttle::Throttle;
use crate::server::data::waits::Waits;
use crate::server::deploy::cancellation::Cancellations;
use crate::server::deploy::catalog::Catalog;
use crate::server::deploy::checkpoints::Checkpoints;
use crate::server::deploy::creation::Creator;
use crate::server::deploy::group_locks::GroupLocks;
use crate::server::deploy::histories::Histories;
use crate::server::deploy::lifecycle::Lifecycle;
use crate::server::deploy::migrations::Migrations;
use crate::server::deploy::migrations::backfill::Backfills;
use crate::server::deploy::migrations::status::UpgradeTracker;
use crate::server::deploy::pauses::Pauses;
use crate::server::deploy::plans::Plans;
use crate::server::deploy::replays::Replays;
use crate::server::deploy::restore_requests::RestoreRequests;
use crate::server::deploy::restores::Restores;
use crate::server::deploy::revisions::Revisions;
use crate::server::deploy::rollbacks::Rollbacks;
use crate::server::deploy::snapshots::Snapshots;
use crate::server::deploy::starts::StartMonitor;
use crate::server::deploy::trials::Trials;
use crate::server::deploy::upgrades::Upgrades;
use crate::server::deploy::verifier::Verifier;
use crate::server::failed_work::FailedWork;
use crate::server::features::Features;
use crate::server::health::Monitor;
use crate::server::health::scrape::Scraper;
use crate::server::health::status::Reporter;
use crate::server::hooks::Hooks;
use crate::server::leadership::LeadershipManager;
use crate::server::leadership::spread::LeaderBalancer;
use crate::server::links::Links;
use crate::server::links::reader::LinkReader;
use crate::server::membership::joins::Joins;
use crate::server::membership::members::Members;
use crate::server::membership::recoveries::Recoveries;
use crate::server::membership::roster::Roster;
use crate::server::membership::tickets::Tickets;
use crate::server::observe::resources::ResourceMonitor;
use crate::server::observe::slow::SlowLog;
use crate::server::observe::stats::Statistics;
use crate::server::observe::tails::Tails;
use crate::server::operations::Operations;
use crate::server::placement::Placements;
use crate::server::placement::mover::Mover;
use crate::server::placement::report::LoadReporter;
use crate::server::relays::RelayManager;
use crate::server::repair::divergence::Divergence;
use crate::server::repair::skips::Skips;
use crate::server::security::audit::Audit;
use crate::server::security::certificates::Certificates;
use crate::server::security::rotation::Rotation;
use crate::server::security::tenants::Tenants;
use crate::server::security::tokenless::Tokenless;
use crate::server::security::tokens::Tokens;

#[derive(Debug)]
pub(crate) struct Services {
    pub(crate) parts: Components,
    pub(crate) features: Arc<Features>,
    pub(crate) adoption: Arc<Adoption>,
    pub(crate) clocks: Arc<Clocks>,
    pub(crate) rewinds: Arc<TimeCorrector>,
    pub(crate) commands: Arc<Commands>,
    pub(crate) queries: Arc<Queries>,
    pub(crate) inspector: Arc<Inspector>,
    pub(crate) failed_work: Arc<FailedWork>,
    pub(crate) methods: Arc<Methods>,
    pub(crate) feeds: Arc<Feeds>,
    pub(crate) waits: Arc<Waits>,
    pub(crate) relays: Arc<RelayManager>,
    pub(crate) link_reader: Arc<LinkReader>,
    pub(crate) links: Arc<Links>,
    pub(crate) slow: Arc<SlowLog>,
    pub(crate) statistics: Arc<Statistics>,
    pub(crate) resource_monitor: Arc<ResourceMonitor>,
    pub(crate) tails: Arc<Tails>,
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) rotation: Arc<Rotation>,
    pub(crate) tokenless: Arc<Tokenless>,
    pub(crate) tokens: Arc<Tokens>,
    pub(crate) tenants: Arc<Tenants>,
    pub(crate) audit: Arc<Audit>,
    pub(crate) roster: Arc<Roster>,
    pub(crate) members: Arc<Members>,
    pub(crate) tickets: Arc<Tickets>,
    pub(crate) joins: Arc<Joins>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) placements: Arc<Placements>,
    pub(crate) load: Arc<LoadReporter>,
    pub(crate) mover: Arc<Mover>,
    pub(crate) starts: Arc<StartMonitor>,
    pub(crate) creator: Arc<Creator>,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) cancellations: Arc<Cancellations>,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) verifier: Arc<Verifier>,
    pub(crate) checkpoints: Arc<Checkpoints>,
    pub(crate) pauses: Arc<Pauses>,
    pub(crate) upgrades: Arc<Upgrades>,
    pub(crate) migrations: Arc<Migrations>,
    pub(crate) backfills: Arc<Backfills>,
    pub(crate) upgrade_tracker: Arc<UpgradeTracker>,
    pub(crate) revisions: Arc<Revisions>,
    pub(crate) histories: Arc<Histories>,
    pub(crate) plans: Arc<Plans>,
    pub(crate) rollbacks: Arc<Rollbacks>,
    pub(crate) trials: Arc<Trials>,
    pub(crate) restores: Arc<Restores>,
    pub(crate) restore_requests: Arc<RestoreRequests>,
    pub(crate) operations: Arc<Operations>,
    pub(crate) recoveries: Arc<Recoveries>,
    pub(crate) skips: Arc<Skips>,
    pub(crate) divergence: Arc<Divergence>,
    pub(crate) inventories: Arc<InventoryBuilder>,
    pub(crate) states: Arc<States>,
    pub(crate) schedules: Arc<Schedules>,
    pub(crate) configurator: Arc<Configurator>,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) reporter: Arc<Reporter>,
    pub(crate) scraper: Arc<Scraper>,
    pub(crate) leaderships: Arc<LeadershipManager>,
    pub(crate) balancer: Arc<LeaderBalancer>,
}

impl Services {
    pub(crate) fn new(parts: Components, hooks: Hooks) -> Arc<Self> {
        let locks = Arc::new(GroupLocks::default());
        let features = Features::new(&parts);
        let operations = Operations::new(&parts, &features);
        let clocks = Clocks::new(&parts);
        let throttle = Throttle::new(&parts);
        let methods = Methods::new(&parts);
        let (meter, noticed) = Meter::new(&parts, &methods);
        let relays = RelayManager::new(&parts, &throttle, hooks);
        let link_reader = LinkReader::new(&parts, &relays);
        let feeds = Feeds::new(&parts);
        let certificates = Certificates::new(&parts);
        let tokenless = Tokenless::new(&parts, &features);
        let snapshots = Snapshots::new(&parts);
        let verifier = Verifier::new(&parts, &snapshots);
        let divergence = Divergence::new(&parts);
        let checkpoints = Checkpoints::new(&parts, &verifier);
        let revisions = Revisions::new(&parts, &features, &locks);
        let histories = Histories::new(&parts);
        let replays = Replays::new(&parts, &features);
        let plans = Plans::new(
            &parts,
            &features,
            &verifier,
            &replays,
            &checkpoints,
            &snapshots,
        );
        let migrations = Migrations::new(&parts, &features, &revisions, &plans);
        let upgrade_tracker = UpgradeTracker::new(&parts, &migrations);
        let online = (&migrations, &upgrade_tracker);
        let rollbacks = Rollbacks::new(
            &parts, &revisions, &histories, &plans, &replays, &relays, online,
        );
        let leaderships = LeadershipManager::new(&parts, &relays);
        let load = LoadReporter::new(&parts);
        let mover = Mover::new(&parts, &load);
        let recoveries = Recoveries::new(&parts, &features);
        let monitor = Monitor::new(&parts, &clocks, &relays, &mover, &recoveries);
        let placements = Placements::new(&parts, &features, &mover);
        let starts = StartMonitor::new(&parts);
        let creator = Creator::new(&parts, &mover, &starts);
        let lifecycle = Lifecycle::new(
            &parts,
            &features,
            &placements,
            &creator,
            &link_reader,
            &operations,
        );
        let restores = Restores::new(&parts, &features, &locks, &revisions);
        let inspector = Inspector::new(&parts, &throttle);
        let failed_work = FailedWork::new(&parts, &features, &inspector);
        Arc::new(Self {
            rewinds: TimeCorrector::new(&parts, &features, &clocks),
            commands: Commands::new(&parts, &throttle, &meter),
            queries: Queries::new(&parts, &throttle, &meter),
            inspector,
            failed_work: Arc::clone(&failed_work),
            links: Links::new(
                &parts,
                &features,
                &methods,
                &relays,
                &link_reader,
                &operations,
                &failed_work,
            ),
            methods,
            slow: SlowLog::new(&parts, noticed),
            statistics: Statistics::new(&parts, &monitor),
            resource_monitor: ResourceMonitor::new(&parts),
            tails: Tails::new(&parts),
            waits: Waits::new(&parts, &feeds),
            rotation: Rotation::new(&parts, &certificates, &tokenless),
            tokens: Tokens::new(&parts, &features, &certificates, &tokenless),
            tenants: Tenants::new(&parts, &features, &tokenless),
            audit: Audit::new(&parts, &tokenless),
            roster: Roster::new(&parts),
            members: Members::new(&parts, &features),
            tickets: Tickets::new(&parts, &certificates),
            joins: Joins::new(&parts, &features, &certificates),
            catalog: Catalog::new(&parts, &features, &tokenless),
            cancellations: Cancellations::new(&parts, &features, &locks, &lifecycle, &operations),
            restore_requests: RestoreRequests::new(
                &parts,
                &features,
                &operations,
                &lifecycle,
                &revisions,
                &restores,
                Arc::<Monitor>::clone(&monitor),
            ),
            lifecycle,
            placements,
            load,
            mover,
            starts,
            creator,
            upgrades: Upgrades::new(&parts, &features, &revisions, &verifier, &plans, online),
            pauses: Pauses::new(&parts, &features),
            backfills: Backfills::new(&parts, &throttle, &locks, &migrations),
            migrations,
            upgrade_tracker,
            restores,
            trials: Trials::new(&parts, &histories, &plans, &rollbacks),
            rollbacks,
            recoveries,
            skips: Skips::new(&parts),
            divergence: Arc::clone(&divergence),
            inventories: InventoryBuilder::new(&parts),
            states: States::new(
                &parts,
                &checkpoints,
                &monitor,
                &relays,
                &link_reader,
                &divergence,
            ),
            schedules: Schedules::new(&parts, &features),
            adoption: Adoption::new(&parts, &features),
            configurator: Configurator::new(&parts),
            reporter: Reporter::new(&parts, &clocks, &relays),
            scraper: Scraper::new(&parts, &relays, &monitor),
            balancer: LeaderBalancer::new(&parts, &monitor, &leaderships),
            features,
            clocks,
            feeds,
            relays,
            link_reader,
            certificates,
            tokenless,
            snapshots,
            verifier,
            checkpoints,
            revisions,
            histories,
            plans,
            monitor,
            leaderships,
            operations,
            parts,
        })
    }
}
