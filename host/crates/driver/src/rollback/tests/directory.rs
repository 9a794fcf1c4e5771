//! Tests how locks, quotas and rewinds affect rollback options. Without the feature `operations`, old logs replay
//! unchanged.

use super::*;
use crate::directory::{Quota, tenant_of};
use crate::operations::{NewOperation, OperationKind, OperationStep, RestoreState, RestoreTarget};

fn directory(has_feature: bool) -> DirectoryState {
    let mut directory = upgraded(1);
    directory
        .features
        .extend(has_feature.then(|| Feature::Operations.name().into()));
    directory
}

fn set_quota(directory: &mut DirectoryState, quota: Quota, value: u64) {
    directory
        .tenants
        .insert(tenant_of("kv9").into(), [(quota, value)].into());
}

#[test]
fn a_probation_waits_for_a_lock_and_then_rolls_back() {
    let (mut directory, mut probations) = (directory(true), Probations::default());
    let states = vec![RestoreState {
        ordered_hooks: [].into(),
        image: OLD,
        target: RestoreTarget::Existing {
            group: GROUP,
            fresh: false,
        },
    }];
    let begin = OperationStep::Begin(NewOperation {
        key: 1,
        by: Author::Unknown,
        timeout_seconds: 60,
        kind: OperationKind::Restore {
            states,
            links: Vec::new(),
        },
    });
    directory
        .apply(100, 0, DirectoryCommand::Operation(begin))
        .unwrap();
    for seconds in [101, 100_000] {
        assert_eq!(
            probations.poll(at(seconds), &directory, |_| Some(BROKEN)),
            []
        );
    }
    directory
        .apply(
            101,
            0,
            DirectoryCommand::Operation(OperationStep::Cancel { id: 100 }),
        )
        .unwrap();
    let errands = probations.poll(at(100_001), &directory, |_| Some(BROKEN));
    assert_eq!(
        errands[0].duty,
        ProbationTaskKind::RollBack(ProbationFailure::DormantTimer)
    );
}

#[test]
fn a_kept_state_gives_way_only_to_confirmed_limits() {
    for has_feature in [false, true] {
        let mut directory = directory(has_feature);
        let old = directory.fsm_of(GROUP).unwrap().1.limits;
        let mut new = old;
        new.snapshot_bytes += 100;
        set_quota(&mut directory, Quota::SnapshotBytes, new.snapshot_bytes);
        note(&mut directory, GROUP, HistoryStep::Measure(UPGRADE, 50));
        // A reservation, its duplicate and its withdrawal; then another reservation and its confirmation.
        for (limits, seen, is_kept) in [
            (new, 20, true),
            (new, 20, true),
            (old, 20, true),
            (new, 21, true),
            (new, 22, false),
        ] {
            directory
                .apply(
                    100,
                    0,
                    DirectoryCommand::SetLimits {
                        group: GROUP,
                        limits,
                        seen,
                    },
                )
                .unwrap();
            note(&mut directory, GROUP, HistoryStep::Abandon(1));
            assert_eq!(history(&directory).wants(UPGRADE), is_kept && has_feature);
        }
    }
}

#[test]
fn no_upload_displaces_the_plugin_of_a_pending_revision() {
    for has_feature in [false, true] {
        let (mut directory, next) = (directory(has_feature), Digest([5; 32]));
        let end = HistoryStep::EndProbation(UPGRADE, ProbationEnd::Passed);
        note(&mut directory, GROUP, end);
        set_quota(&mut directory, Quota::Plugins, 1);
        let plugin = directory.plugins[&OLD].clone();
        let upload = |digest| DirectoryCommand::UploadPlugin {
            digest,
            plugin: plugin.clone(),
            tenant: tenant_of("kv9").into(),
        };
        directory.apply(100, 0, upload(next)).unwrap();
        note(
            &mut directory,
            GROUP,
            HistoryStep::Begin(revision(21, RevisionKind::Upgrade, (NEW, next))),
        );
        assert_eq!(
            directory.apply(101, 0, upload(Digest([6; 32]))).is_err(),
            has_feature
        );
        assert_eq!(directory.wants_plugin(&next), has_feature);
    }
}

#[test]
fn a_rewind_corrects_only_the_revisions_that_lie_ahead() {
    for (has_feature, to, expected) in [(true, 40, 40), (true, 200, 100), (false, 40, 100)] {
        let mut directory = directory(has_feature);
        note(&mut directory, GROUP, HistoryStep::Begin(restore()));
        directory
            .apply(
                100,
                0,
                DirectoryCommand::RewindTokens {
                    from: 900 * SECOND,
                    to: to * SECOND,
                },
            )
            .unwrap();
        let History {
            revisions, pending, ..
        } = history(&directory);
        assert_eq!(
            [revisions[0].time, pending.as_ref().unwrap().time],
            [expected * SECOND; 2]
        );
    }
}
