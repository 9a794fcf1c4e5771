//! Tests of backup catalogs. The simulator tests complete schedules.

use std::num::NonZeroU32;

use super::VerificationStatus::{Failed, Hurt, Read, Untried, Verified};
use super::*;
use crate::directory::{
    BackupSchedule, BackupStep, DirectoryCommand, DirectoryState, Lineage, Scope,
};

const RESTORED: u64 = 1 << 50;

fn listing(id: &str, index: u64, time: u64, sequence: u64) -> Listing {
    Listing {
        id: id.into(),
        cluster: "prod".into(),
        lineage: None,
        scope: Scope::Cluster,
        tenant_id: None,
        tenant_created: None,
        index,
        time,
        sequence,
        bytes: 0,
        is_scheduled: true,
        is_complete: true,
        saved: Default::default(),
        missing: Default::default(),
        is_copy: false,
        soundness: Untried,
    }
}

fn born(mut listing: Listing, index: u64, time: u64) -> Listing {
    let ancestors = Vec::new();
    listing.lineage = Some(Lineage {
        index,
        time,
        ancestors,
    });
    listing
}

fn newest(all: &[Listing]) -> Result<String, Vec<String>> {
    let catalog = Catalog::new(all.to_vec());
    let id = |backup: &OwnedBackup| backup.listing.id.clone();
    let found = catalog.newest(|_| true);
    found
        .map(|newest| newest.map(id).unwrap())
        .map_err(|rivals| rivals.0.into_iter().map(id).collect())
}

/// Returns the positions of the pruned backups in a series that is ordered newest first.
fn going(series: &[VerificationStatus], keep: u32) -> String {
    let all = (0..).zip(series).map(|(at, soundness)| Listing {
        soundness: *soundness,
        ..listing(&at.to_string(), 1, 1, 100 - at)
    });
    let catalog = Catalog::new(all.collect());
    catalog.series()[0]
        .to_prune(NonZeroU32::new(keep).unwrap())
        .concat()
}

#[test]
fn the_newest_that_is_known_to_restore_stays_and_hurt_ones_do_not_count() {
    assert_eq!(going(&[Verified, Verified, Untried, Hurt], 1), "123");
    assert_eq!(going(&[Untried, Untried, Verified, Verified], 1), "13");
    assert_eq!(going(&[Hurt, Hurt, Verified, Untried, Untried], 2), "4");
    assert_eq!(going(&[Untried, Read, Read, Verified], 1), "2");
    assert_eq!(going(&[Untried, Untried, Hurt], 1), "");
    assert_eq!(
        going(&[Failed, Failed, Untried, Verified, Untried], 1),
        "14"
    );
}

#[test]
fn the_newest_copy_of_an_fsm_stays_while_later_backups_lack_it() {
    // Each letter is an fsm, in upper case if the backup failed to save it. The newest backup comes first.
    let pruned = |series: &[(&str, VerificationStatus)]| {
        let all = (0..).zip(series).map(|(at, (fsms, soundness))| Listing {
            is_complete: false,
            saved: fsms
                .matches(char::is_lowercase)
                .map(str::to_owned)
                .collect(),
            missing: fsms
                .matches(char::is_uppercase)
                .map(str::to_lowercase)
                .collect(),
            soundness: *soundness,
            ..listing(&at.to_string(), 1, 1, 100 - at)
        });
        Catalog::new(all.collect()).series()[0]
            .to_prune(NonZeroU32::MIN)
            .concat()
    };
    let verified = |series: [&str; 4]| pruned(&series.map(|fsms| (fsms, Verified)));
    assert_eq!(verified(["AX", "AX", "aX", "aX"]), "13");
    assert_eq!(verified(["AB", "Ab", "Ab", "aB"]), "2");
    assert_eq!(verified(["aX", "AX", "aX", "aX"]), "123", "saved again");
    assert_eq!(verified(["X", "AX", "aX", "aX"]), "123", "removed");
    let copies =
        [Hurt, Failed, Untried, Untried, Verified, Verified].map(|soundness| ("aX", soundness));
    assert_eq!(pruned(&[&[("AX", Verified)], &copies[..]].concat()), "246");
    assert_eq!(
        pruned(&[("aX", Untried), ("AX", Verified), ("aX", Verified)]),
        ""
    );
}

#[test]
fn a_clock_that_was_ahead_makes_no_backup_the_newest() {
    let ahead = listing("ahead", 5, 9000, 9000);
    let next = Catalog::new(vec![ahead.clone()]).next_sequence("prod", 20);
    assert_eq!(
        newest(&[ahead, listing("next", 5, 20, next)]).unwrap(),
        "next"
    );
    let of_an_earlier_release = [listing("ahead", 5, 9000, 0), listing("next", 6, 20, 0)];
    assert_eq!(newest(&of_an_earlier_release).unwrap(), "next");
}

#[test]
fn a_successor_follows_until_its_ancestor_writes_again() {
    let mut all = vec![
        born(listing("a1", 5, 10, 10), 2, 5),
        born(listing("a2", 6, 20, 20), 2, 5),
    ];
    let catalog = Catalog::new(all.clone());
    // This cluster's clock is behind.
    let mut successor = born(listing("b1", RESTORED, 8, 8), RESTORED, 7);
    successor.lineage.as_mut().unwrap().ancestors =
        catalog.ancestors_after(catalog.get("a1").unwrap());
    assert_eq!(
        newest(&[&all[..], &[successor.clone()]].concat()).unwrap_err(),
        ["a2", "b1"]
    );
    successor.lineage.as_mut().unwrap().ancestors =
        catalog.ancestors_after(catalog.get("a2").unwrap());
    all.push(successor);
    assert_eq!(newest(&all).unwrap(), "b1");
    all.push(born(listing("a3", 7, 30, 30), 2, 5));
    assert_eq!(newest(&all).unwrap_err(), ["a3", "b1"]);
}

#[test]
fn clusters_of_one_name_differ_and_each_keeps_its_backups_from_before_its_lineage() {
    let (before, after) = (
        listing("before", 50, 10, 0),
        born(listing("after", 70, 30, 30), 60, 20),
    );
    let by_an_earlier_release = Listing {
        is_scheduled: false,
        ..listing("by hand", 71, 40, 0)
    };
    assert_eq!(
        newest(&[before.clone(), after, by_an_earlier_release]).unwrap(),
        "by hand"
    );
    let founded_again = born(listing("again", 5, 30, 30), 2, 20);
    assert_eq!(
        newest(&[before, founded_again]).unwrap_err(),
        ["again", "before"]
    );
}

#[test]
fn a_cluster_that_an_earlier_release_has_restored_is_a_successor_too() {
    let mut all = vec![
        listing("a1", 5, 10, 0),
        listing("b1", RESTORED, RESTORED + 1, 0),
    ];
    assert_eq!(newest(&all).unwrap(), "b1");
    all.push(listing("a2", 6, RESTORED + 2, 0));
    assert_eq!(newest(&all).unwrap_err(), ["a2", "b1"]);
}

#[test]
fn a_schedule_keeps_its_interval_while_entries_have_the_time_of_a_clock_that_was_ahead() {
    let (mut directory, mut index, mut runs) = (DirectoryState::default(), 0, 0);
    let mut apply = |directory: &mut DirectoryState, step| {
        index += 1;
        directory
            .apply(
                index,
                9_000_000 * 1_000_000_000,
                DirectoryCommand::Backups(step),
            )
            .unwrap();
        index
    };
    let schedule = BackupSchedule {
        to: "/saved".into(),
        every_seconds: 100,
        keep: NonZeroU32::MIN,
        key_file: None,
    };
    apply(&mut directory, BackupStep::Set(Some(schedule)));
    let mut scheduler = Scheduler::new(coracle_proto::NodeId(1));
    for now in 0..1000 {
        let Some(step) = scheduler.poll(now, true, &directory) else {
            continue;
        };
        runs += u32::from(matches!(step, Step::Take(_)));
        scheduler.report(match step {
            Step::Begin(step) | Step::Record(step) => Report::Begun(apply(&mut directory, step)),
            Step::Take(_) => Report::Taken(Default::default()),
            Step::Survey => {
                Report::Surveyed(Catalog::default(), Catalog::identity_of("prod", None, 1))
            }
            Step::Prune => Report::Pruned(Vec::new(), 0),
            Step::CatchUp | Step::Verify(_) => Report::Done,
        });
    }
    assert_eq!(runs, 10);
}

#[test]
fn tenants_that_share_a_name_have_separate_series() {
    for (older, newer, series) in [
        ((Some(1), Some(5)), (Some(1), Some(5)), 1),
        ((Some(1), None), (Some(2), Some(15)), 2),
        ((None, None), (Some(1), None), 1),
        ((None, None), (Some(1), Some(5)), 1),
        ((None, Some(5)), (Some(1), Some(5)), 1),
        ((None, None), (Some(2), Some(15)), 2),
        ((None, Some(5)), (None, Some(15)), 2),
    ] {
        let backups = [(10, older), (20, newer)].map(|(time, (id, tenant_created))| Listing {
            scope: Scope::Tenant("shop".into()),
            tenant_id: id.map(|byte| [byte; 32]),
            tenant_created,
            ..listing("backup", time, time, time)
        });
        assert_eq!(
            Catalog::new(backups.to_vec()).series().len(),
            series,
            "{older:?} {newer:?}"
        );
    }
}
