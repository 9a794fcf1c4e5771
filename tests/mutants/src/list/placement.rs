//! The mutants of placement, which follow those of operations.

macro_rules! mutants_with_placement {
    ($($others:tt)*) => { rows::mutants_with_rows! { $($others)* Placement {
        VotesWithoutLog "votes-without-log"
            "A new replica of a short log votes before it has any of it."
            "host/crates/driver/src/steward/moves.rs":
                "peer.matched >= raft.configuration.index" => "true"
        GoesBeforeSuccessor "goes-before-successor"
            "A voter that is down goes before its successor votes."
            "host/crates/driver/src/steward/moves.rs":
                "after.is_superset(&wanted.voters)" => "true"
        CurrentCopyGoes "current-copy-goes"
            "A current voter goes, and one that is down stays."
            "host/crates/driver/src/steward/moves.rs":
                "count_up_to_date(&before)" => "0usize"
        OldGoalTakesVotes "old-goal-takes-votes"
            "A leader whose directory is behind removes the voters that have come since."
            "host/crates/driver/src/steward/moves.rs":
                "known >= raft.configuration.index" => "true"
        ReplacedAtOnce "replaced-at-once"
            "The replicas of a node that is down are replaced before the time for that is over."
            "host/crates/driver/src/placement/hosts.rs":
                "has_lasted(observation.down_since, time)" => "observation.down_since.is_some()"
        ShrinksNeedlessly "shrinks-needlessly"
            "The replica of a leaving node goes without a successor, though there is a node for one."
            "host/crates/driver/src/placement/round.rs":
                "self.hosts.others(nodes).next().is_none()" => "true"
        BalanceOvershoots "balance-overshoots"
            "A large replica moves back and forth between two nodes."
            "host/crates/driver/src/placement/round.rs":
                "gap / 2" => "gap"
        NeverRedirected "never-redirected"
            "A move waits for ever for a new node that has gone."
            "host/crates/driver/src/placement/round.rs":
                "self.redirect(*group);" => ""
        ZoneStaysLost "zone-stays-lost"
            "A move keeps a goal within one zone after another zone has come back."
            "host/crates/driver/src/placement/hosts.rs":
                "self.zone_peers(node, others) == 0" => "false"
        LateMoveCounts "late-move-counts"
            "A move that was decided on older nodes undoes those since."
            "host/crates/driver/src/directory/replicas.rs":
                "set.nodes == before" => "true"
    } } };
}

pub(super) use mutants_with_placement;
