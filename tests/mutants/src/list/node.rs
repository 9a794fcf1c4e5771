//! The mutants of a node's log, transport, directory, access and shares, which follow those of machines.

macro_rules! mutants_with_node {
    ($($others:tt)*) => { operations::mutants_with_operations! { $($others)*
    Log {
        RecordChecksumSkipped "record-checksum-skipped"
            "Checksums of the log are not compared."
            "host/crates/log/src/row.rs":
                "crc32c::crc32c(fields.0) == checksum" => "true"
            "host/crates/log/src/record.rs":
                "crc32c::crc32c(covered) != checksum" => "false"
        AnchorNotChecked "anchor-not-checked"
            "A log behind its anchor is believed."
            "host/crates/log/src/replay.rs":
                "replay.check_anchor(claim)" => "Ok(())"
        HardStateLostOnCompaction "hard-state-lost-on-compaction"
            "Compaction forgets term and vote."
            "host/crates/log/src/batch.rs":
                "self.set_state(group, hosted, Cause::Compact, floor)"
                    => "self.set_state(group, Hosted { hard_state: HardState::default(), ..hosted }, Cause::Compact, floor)"
        HeirForgetsVote "heir-forgets-vote"
            "A replica that takes another's place forgets its term and vote."
            "host/crates/log/src/batch.rs":
                "self.set_state(group, hosted, Cause::Host, floor)"
                    => "self.set_state(group, Hosted { hard_state: HardState::default(), ..hosted }, Cause::Host, floor)"
        AppliedHintAhead "applied-hint-ahead"
            "The applied mark is that of the last entry in the log."
            "host/crates/log/src/batch.rs":
                "Record::Applied { group, index }"
                    => "Record::Applied { group, index: hosted.last }"
        OldTailKept "old-tail-kept"
            "Overwriting entries leaves those behind them."
            "host/crates/log/src/index.rs":
                "self.truncate(index);"
                    => "if let Some(slot) = self.slot_mut(index) { slot.location = at; return Ok(()); }"
        FloorIsSnapshot "floor-is-snapshot"
            "After a restart the log seems to begin above its snapshot."
            "host/crates/log/src/recovered.rs":
                "state.floor.last"
                    => "snapshot.map_or(state.floor.last, |snapshot| snapshot.last)"
        RowsDeletedTooEarly "rows-deleted-too-early"
            "Rows are deleted in which something is live."
            "host/crates/log/src/collector.rs":
                "pinned.min(anchored)" => "anchored"
        SyncSkipped "sync-skipped"
            "A commit does not wait for the disk."
            "host/crates/log/src/backend.rs":
                "self.failure.record(self.file.sync())" => "Ok(())"
            "host/crates/log/src/journal.rs":
                "self.file.sync().map_err(io_error(context))?;" => ""
    }
    Transport {
        SenderNotChecked "sender-not-checked"
            "A frame may name another node as its sender."
            "host/crates/transport/src/inbound.rs":
                "envelope.from.node != node" => "false"
        TrailingBytesIgnored "trailing-bytes-ignored"
            "Bytes behind the last message of a frame are passed over."
            "host/crates/transport/src/codec/mod.rs":
                "reader.remaining()" => "0"
        UnpackLimitIgnored "unpack-limit-ignored"
            "Memory is allocated for whatever size a compressed frame claims."
            "host/crates/transport/src/codec/packed.rs":
                "block.len().saturating_mul(MAX_RATIO).min(limit)" => "usize::MAX"
        PreviousNotFollowed "previous-not-followed"
            "Fields that a message leaves out are taken from the first of its frame."
            "host/crates/transport/src/codec/envelope.rs":
                "previous.set(&envelope);"
                    => "if previous.term == 0 { previous.set(&envelope); }"
        BulkOffsetIgnored "bulk-offset-ignored"
            "A resumed transfer begins at its beginning again."
            "host/crates/transport/src/bulk/serve.rs":
                "sending.run(source, offset, &mut |_| {}).await"
                    => "sending.run(source, 0, &mut |_| {}).await"
    }
    Cluster {
        TokenUsedAgain "token-used-again"
            "Any number of nodes may join with a token that is for one."
            "host/crates/driver/src/directory/members.rs":
                "token.uses_left -= 1;" => "token.uses_left -= 0;"
        TokenNeverExpires "token-never-expires"
            "A token is good after its time is over."
            "host/crates/driver/src/directory/token.rs":
                "token.expires <= time" => "false"
        NodeIdReused "node-id-reused"
            "A node that joins gets the id of one that was removed."
            "host/crates/driver/src/directory/members.rs":
                "self.last_node += 1;"
                    => "self.last_node = self.nodes.last_key_value().map_or(0, |(id, _)| id.0) + 1;"
        JoinBeforeFounders "join-before-founders"
            "A node joins before the founders are registered, and gets the id of one of them."
            "host/crates/driver/src/directory/members.rs":
                "return Err(Refusal::NotFounded);" => ""
        LastPlaceLost "last-place-lost"
            "The only node that an fsm is placed on may be demoted."
            "host/crates/driver/src/directory/membership.rs":
                "self.members.wanted(fsm).voters.is_empty()" => "false"
        MostlyWitnesses "mostly-witnesses"
            "An fsm is to have more witnesses than nodes that run it."
            "host/crates/driver/src/directory/members.rs":
                "voters.len().saturating_sub(1)" => "usize::MAX"
        RetiringNotHosted "retiring-not-hosted"
            "A node does not begin an fsm that is to be removed, though its log needs a majority to end."
            "host/crates/driver/src/steward/hosting.rs":
                "is_founder(self.config.node, fsm)"
                    => "is_founder(self.config.node, fsm) && !fsm.retiring"
            "host/crates/driver/src/steward/hosting.rs":
                "directory.fsm_of(group)?"
                    => "directory.fsm_of(group).filter(|(_, fsm)| !fsm.retiring)?"
        OldReportDeletes "old-report-deletes"
            "A replica is deleted because of a configuration that is older than it."
            "host/crates/driver/src/steward/hosting.rs":
                "members.index >= replica.born" => "true"
        OldDirectoryDeletes "old-directory-deletes"
            "A replica is deleted because the directory that is seen does not know its fsm yet."
            "host/crates/driver/src/steward/hosting.rs":
                "status.group.0 <= *index" => "true"
        RetiringDeleted "retiring-deleted"
            "The replicas of an fsm are deleted before its log says that it is over."
            "host/crates/driver/src/steward/hosting.rs":
                "has_left(status.raft.id, fsm)" => "fsm.retiring || has_left(status.raft.id, fsm)"
        ForgottenTooEarly "forgotten-too-early"
            "The directory forgets an fsm before its log says that it is over."
            "host/crates/driver/src/steward/members.rs":
                "worker.state == WorkerState::Retired" => "true"
        ReportsUncommitted "reports-uncommitted"
            "A leader reports members that are not committed, and others delete their replicas."
            "host/crates/driver/src/steward/members.rs":
                "raft.configuration_committed && configuration.outgoing.is_empty()"
                    => "configuration.outgoing.is_empty()"
        DropsNodeInUse "drops-node-in-use"
            "A node is dropped while the groups of fsms count on it."
            "host/crates/driver/src/steward/nodes.rs":
                "members.all().all(|id| id.node != *node)" => "true"
        LeavesTooEarly "leaves-too-early"
            "A removed node stops while group 0 still counts on its vote."
            "host/crates/driver/src/steward/nodes.rs":
                "members.iter().all(|id| id.node != node)" => "true"
    }
    Access {
        RoleIgnored "role-ignored"
            "A token is good for every role."
            "host/crates/driver/src/directory/access.rs":
                "self.scope.covers(place) && self.role >= role" => "self.scope.covers(place)"
        TenantIgnored "tenant-ignored"
            "A tenant's token is good for the fsms of all tenants."
            "host/crates/driver/src/directory/access.rs":
                "tenant_of(fsm) == tenant" => "true"
        OutlivesMaker "outlives-maker"
            "A token lasts longer than the one that it was made with."
            "host/crates/driver/src/directory/access.rs":
                "own <= latest" => "true"
        EndedMakes "ended-makes"
            "A token makes others after its end."
            "host/crates/driver/src/directory/access.rs":
                "!creator.has_ended(time)" => "true"
        ChildMakes "child-makes"
            "A token that no admin has made makes others, which stay when its own maker is revoked."
            "host/crates/driver/src/directory/access.rs":
                "creator.parent.is_some()" => "false"
        MoreThanMaker "more-than-maker"
            "A token makes others that may do more."
            "host/crates/driver/src/directory/access.rs":
                "!token.is_within(creator)" => "false"
        NameOfAnother "name-of-another"
            "Whoever makes a token names it like somebody else."
            "host/crates/driver/src/directory/access.rs":
                "token.principal = format!(\"{}/{}\", creator.principal, token.principal);" => ""
        ChildrenStay "children-stay"
            "Tokens that were made with a revoked one are good."
            "host/crates/driver/src/directory/access.rs":
                "*id != digest && token.parent != Some(digest)" => "*id != digest"
        LastAdminGoes "last-admin-goes"
            "The last admin is revoked, and nobody gets in any more."
            "host/crates/driver/src/directory/access.rs":
                "return Err(Refusal::LastAdmin);" => ""
        TokensWithoutEnd "tokens-without-end"
            "Somebody makes so many tokens that there is no room for those of others."
            "host/crates/driver/src/directory/access.rs":
                "self.access.values().filter(is_child).count() >= MAX_CHILD_TOKENS" => "false"
        OneTooMany "one-too-many"
            "A tenant gets an fsm more than its quotas allow."
            "host/crates/driver/src/directory/tenant.rs":
                "used.saturating_add(more) > most" => "used > most"
        TenantKeepsTokens "tenant-keeps-tokens"
            "The tokens of a tenant that was removed are good for the next one of that name."
            "host/crates/driver/src/directory/tenant.rs":
                "self.state.access.retain(|_, token| !whole.covers(&token.scope));" => ""
        UsedTenantGoes "used-tenant-goes"
            "A tenant is removed that has an fsm."
            "host/crates/driver/src/directory/tenant.rs":
                "fsms > 0" => "false"
        PluginOfAnother "plugin-of-another"
            "A tenant runs the plugin that another one has uploaded."
            "host/crates/driver/src/directory/plugins.rs":
                "is_free || self.owns(tenant, plugin)" => "true"
        UpgradeToAnother "upgrade-to-another"
            "The same by an upgrade."
            "host/crates/driver/src/directory/plugins.rs":
                "!self.may_use(tenant_of(fsm), &plugin)" => "!self.plugins.contains_key(&plugin)"
        AnySignature "any-signature"
            "A tenant runs what anybody has signed."
            "host/crates/driver/src/directory/signatures.rs":
                "!signers.is_disjoint(trusted)" => "!signers.is_empty()"
        UpgradeUnsigned "upgrade-unsigned"
            "An upgrade needs no signature."
            "host/crates/driver/src/directory/plugins.rs":
                "self.check_signed(fsm, plugin)" => "Ok(())"
        OneNodeMigrated "one-node-migrated"
            "One node that says it came by migration opens the cluster to programs without a token."
            "host/crates/driver/src/tokenless.rs":
                "agree >= majority(voters.len())" => "agree >= majority(1)"
        OpenWithTokens "open-with-tokens"
            "A migrated cluster serves programs without a token after tokens were turned on."
            "host/crates/driver/src/tokenless.rs":
                "!directory.access.is_empty()" => "false"
        FeatureAfterJoin "feature-after-join"
            "A feature comes into use though a node has joined that nobody asked about it."
            "host/crates/driver/src/directory/state.rs":
                "self.members.check_index(Some(members))?;" => ""
    }
    Shares {
        BucketNeverEmpty "bucket-never-empty"
            "A tenant begins although its bucket is empty."
            "host/crates/driver/src/shares/account.rs":
                "tokens <= 0.0" => "false"
        BucketNeverRefills "bucket-never-refills"
            "No tokens flow back into a bucket."
            "host/crates/driver/src/shares/bucket.rs":
                "seconds * rate as f64" => "0.0"
        BucketOverflows "bucket-overflows"
            "A tenant that is idle gathers tokens without end."
            "host/crates/driver/src/shares/bucket.rs":
                "self.spent = left(self.spent);" => "self.spent -= seconds * rate.unwrap_or(0) as f64;"
        ReservationIgnored "reservation-ignored"
            "Commands count only when they are done, so a client that pipelines gets more."
            "host/crates/driver/src/shares/mod.rs":
                "account.reserve(work.count as u64);" => ""
        DebtForgotten "debt-forgotten"
            "A tenant gets full buckets by having its fsm leave the node."
            "host/crates/driver/src/shares/mod.rs":
                "!account.is_idle() || has_fsm(tenant)" => "has_fsm(tenant)"
        WaitsOnIdleNode "waits-on-idle-node"
            "A tenant that has used more than its share waits although processors are free."
            "host/crates/driver/src/shares/mod.rs":
                "load.processors_busy" => "true"
        QueryWaitsForLog "query-waits-for-log"
            "Queries wait for room in a log that they do not use."
            "host/crates/driver/src/shares/mod.rs":
                "log_bytes.is_some()" => "true"
        ShutOut "shut-out"
            "A tenant that has used more than its share never gets a turn."
            "host/crates/driver/src/shares/account.rs":
                "self.last_turn.is_none_or(is_due)" => "false"
        WaitsForEver "waits-for-ever"
            "Work waits for its share beyond its time."
            "host/crates/driver/src/shares/mod.rs":
                "now + POLL_INTERVAL >= claim.deadline" => "false"
        WeightIgnored "weight-ignored"
            "A busy node is shared equally, whatever the weights."
            "host/crates/driver/src/shares/mod.rs":
                "weight(directory, name) as f64" => "1.0"
        LogNotShared "log-not-shared"
            "What a tenant writes to the log does not count towards its share."
            "host/crates/driver/src/shares/mod.rs":
                "account.record_use(Resource::Log, log_bytes.unwrap_or(0) as u64);" => ""
    }
    } };
}

pub(super) use mutants_with_node;
