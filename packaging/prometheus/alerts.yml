# Prometheus alerting rules. Use a separate scrape job for each cluster.
# Prefix each runbook_url with the URL of your copy of the manual.
groups:
  - name: coracle
    rules:
      # Identifies Coracle nodes as the targets that have exported coracle_build_info, regardless of the job name. The
      # rule reads its own result, so it remembers a node for as long as the node remains a target.
      - record: instance:coracle_build_info:seen
        expr: |-
          (
            max by (job, instance) (last_over_time(coracle_build_info[1d]))
              or max by (job, instance) (last_over_time(instance:coracle_build_info:seen[7d]))
          ) and on (job, instance) up
      # Targets may vanish with their machines. A decommissioned cluster looks the same, so alert for only a day.
      - alert: CoracleClusterDown
        expr: |-
          max by (job) (last_over_time(instance:coracle_build_info:seen[1d]))
            unless on (job) (up == 1 and on (job, instance) instance:coracle_build_info:seen)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} responds"
          runbook_url: docs/operators/alerts.md#nodes
      - alert: CoracleNodeDown
        expr: up == 0 and on (job, instance) instance:coracle_build_info:seen
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          runbook_url: docs/operators/alerts.md#nodes
      - alert: CoracleNoLeader
        expr: max by (job, fsm) (coracle_raft_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.fsm }} has no leader"
          runbook_url: docs/operators/alerts.md#nodes
      # The minimum ignores a node that is cut off. The count covers the fsms beyond metrics.max_fsms.
      - alert: CoracleFsmUnavailable
        expr: |-
          min by (job, fsm) (coracle_fsm_availability{availability="unavailable"}) == 1
            or on (job) min by (job) (coracle_cluster_fsms{availability="unavailable"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.fsm `An fsm` }} accepts no commands"
          runbook_url: docs/operators/alerts.md#availability
      - alert: CoracleFsmUnderReplicated
        expr: max by (job) (coracle_cluster_fsms{availability="under_replicated"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Fsms with too few working replicas: {{ $value }}"
          runbook_url: docs/operators/alerts.md#availability
      - alert: CoracleMoveStalled
        expr: max by (job) (coracle_cluster_work_problems{kind="moves"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Fsms with a replica move that makes no progress: {{ $value }}"
          runbook_url: docs/operators/alerts.md#stalled-moves
      # An fsm on a single node is deliberately unreplicated.
      - alert: CoracleQuorumAtRisk
        expr: coracle_raft_quorum_tolerance == 0 and on (job, instance, fsm) coracle_raft_peer_match_index
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.fsm }} cannot tolerate another node failure"
          runbook_url: docs/operators/alerts.md#nodes
      - alert: CoraclePeerUnreachable
        expr: coracle_quic_connected == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach node {{ $labels.peer }}"
          runbook_url: docs/operators/alerts.md#network
      - alert: CoracleFrequentElections
        expr: delta(coracle_raft_term[15m]) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.fsm }} keeps electing leaders"
          runbook_url: docs/operators/alerts.md#network
      - alert: CoraclePacketLoss
        expr: rate(coracle_quic_lost_packets_total[5m]) > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} loses packets to node {{ $labels.peer }}"
          runbook_url: docs/operators/alerts.md#network
      - alert: CoracleFollowerLags
        expr: coracle_raft_peer_lag_entries > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} is far behind in {{ $labels.fsm }}"
          runbook_url: docs/operators/alerts.md#network
      - alert: CoracleDiskSlow
        expr: histogram_quantile(0.99, rate(coracle_log_fsync_seconds_bucket[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} takes over 50 ms to sync"
          runbook_url: docs/operators/alerts.md#disks
      - alert: CoracleDiskFilling
        expr: coracle_disk_used_ratio > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is over 80 % full"
          runbook_url: docs/operators/alerts.md#disks
      - alert: CoracleDiskFull
        expr: coracle_store_low_space == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has too little disk space to accept commands"
          runbook_url: docs/operators/alerts.md#disks
      - alert: CoracleClockWrong
        expr: coracle_clock_wrong + coracle_clock_held > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is wrong, or has jumped"
          runbook_url: docs/operators/alerts.md#clocks-and-certificates
      - alert: CoracleTimeAhead
        expr: coracle_clock_log_ahead_seconds > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The time of a log on {{ $labels.instance }} is ahead of the clock"
          runbook_url: docs/operators/alerts.md#clocks-and-certificates
      - alert: CoracleCertificateExpires
        expr: coracle_tls_cert_expiry_timestamp_seconds - time() < 30 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.cert }} certificate of {{ $labels.instance }} expires within 30 days"
          runbook_url: docs/operators/alerts.md#clocks-and-certificates
      - alert: CoracleFsmStopped
        expr: coracle_fsm_state{state=~"halted|waiting|awaiting_plugin|suspended|quarantined|diverged"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.fsm }} is {{ $labels.state }} on {{ $labels.instance }}"
          runbook_url: docs/operators/alerts.md#fsms
      - alert: CoracleReplicaDiverged
        expr: increase(coracle_fsm_quarantines_total[1h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A replica on {{ $labels.instance }} was quarantined"
          runbook_url: docs/operators/alerts.md#fsms
      - alert: CoracleFsmUnexportable
        expr: coracle_fsm_unexportable == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "An export of {{ $labels.fsm }} would be refused"
          runbook_url: docs/operators/alerts.md#fsms
      - alert: CoracleStateNearLimit
        expr: max by (job, fsm, limit) (coracle_fsm_upgrade_needs_ratio) >= 0.75
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The state of {{ $labels.fsm }} may soon exceed {{ $labels.limit }} during an upgrade"
          runbook_url: docs/operators/alerts.md#states-near-a-limit
      - alert: CoracleTablesNearLimit
        expr: max by (job, fsm) (coracle_fsm_store_used_ratio) >= 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The tables of {{ $labels.fsm }} may soon reach store_bytes"
          runbook_url: docs/operators/alerts.md#states-near-a-limit
      - alert: CoracleCommandsAtLimit
        expr: max by (job, fsm) (coracle_fsm_commands_at_limit_ratio and on (job, instance, fsm) coracle_raft_is_leader == 1) > 0.5
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Most commands of {{ $labels.fsm }} exceed a limit"
          runbook_url: docs/operators/alerts.md#failing-commands
      - alert: CoracleCommandsFail
        expr: |-
          sum by (job, fsm) (rate(coracle_fsm_apply_total{result="failed"}[5m]))
            / sum by (job, fsm) (rate(coracle_fsm_apply_total[5m])) > 0.01
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Over 1 % of the commands of {{ $labels.fsm }} trap or exceed a limit"
          runbook_url: docs/operators/alerts.md#failing-commands
      - alert: CoracleTimersDormant
        expr: max by (job, fsm) (coracle_fsm_dormant_timers) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Timers of {{ $labels.fsm }} have failed and no longer fire"
          runbook_url: docs/operators/alerts.md#dormant-timers
      - alert: CoracleTimersOverdue
        expr: max by (job) (coracle_cluster_work_problems{kind="timers"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Fsms with overdue timers: {{ $value }}"
          runbook_url: docs/operators/alerts.md#overdue-timers
      - alert: CoracleWorkDropped
        expr: max by (job) (coracle_cluster_work_problems{kind="dropped"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Fsms with refused timers or failed messages: {{ $value }}"
          runbook_url: docs/operators/alerts.md#dropped-work
      # The count covers the fsms beyond metrics.max_fsms.
      - alert: CoracleLinkFailing
        expr: |-
          max by (job, fsm, link) (coracle_link_backlog_age_seconds >= 60 and coracle_link_failing == 1)
            or on (job) max by (job) (coracle_cluster_work_problems{kind="messages"}) > 0
            unless on (job) coracle_link_backlog_age_seconds >= 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Messages of {{ or $labels.fsm `an fsm` }} are not being delivered"
          runbook_url: docs/operators/alerts.md#backlogs
      - alert: CoracleLinkHeld
        expr: max by (job, fsm, link) (coracle_link_held) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The link {{ $labels.link }} of {{ $labels.fsm }} is held (paused); resume it with coracle fsm link"
          runbook_url: docs/operators/alerts.md#held-links
      - alert: CoracleLinkHeldByReceiver
        expr: max by (job, fsm) (coracle_link_held_incoming) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A link to {{ $labels.fsm }} is held (paused); resume it with coracle fsm link"
          runbook_url: docs/operators/alerts.md#held-links
      - alert: CoracleLinkBehind
        expr: max by (job, fsm, link) (coracle_link_backlog_age_seconds) >= 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The link {{ $labels.link }} of {{ $labels.fsm }} has a message that has waited for five minutes"
          runbook_url: docs/operators/alerts.md#backlogs
      - alert: CoracleLinkFull
        expr: max by (job, fsm, link) (coracle_link_full) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The link {{ $labels.link }} of {{ $labels.fsm }} has a full queue, so commands that send on it have to wait"
          runbook_url: docs/operators/alerts.md#backlogs
      - alert: CoracleAnswersDormant
        expr: max by (job, fsm, link) (coracle_link_dormant_answers) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The link {{ $labels.link }} of {{ $labels.fsm }} has answers whose callback has failed"
          runbook_url: docs/operators/alerts.md#dormant-answers
      - alert: CoracleUpgradeRolledBack
        expr: max by (job, fsm) (coracle_fsm_automatic_rollback{result="done"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "An upgrade of {{ $labels.fsm }} failed during probation and was rolled back automatically"
          runbook_url: docs/operators/alerts.md#failed-probations
      - alert: CoracleRollbackFailed
        expr: max by (job, fsm) (coracle_fsm_automatic_rollback{result="failed"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "An upgrade of {{ $labels.fsm }} failed during probation, and the automatic rollback failed too"
          runbook_url: docs/operators/alerts.md#failed-probations
      - alert: CoracleCommandsSlow
        expr: increase(coracle_slow_commands_total[5m]) > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Commands sent to {{ $labels.instance }} are slow"
          runbook_url: docs/operators/alerts.md#slow-commands
      - alert: CoracleBackupOverdue
        expr: min by (job) (coracle_backup_age_seconds / (coracle_backup_interval_seconds > 0)) > 2
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The last backup is older than two intervals"
          runbook_url: docs/operators/alerts.md#backups
      - alert: CoracleBackupUnverified
        expr: min by (job) (coracle_backup_verified_age_seconds / (coracle_backup_verify_interval_seconds > 0)) > 2
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "No recent backup has passed verification"
          runbook_url: docs/operators/alerts.md#backups
      - alert: CoracleBackupHurt
        expr: max by (job) (coracle_backups_hurt) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A backup is damaged and cannot be restored"
          runbook_url: docs/operators/alerts.md#backups
      - alert: CoracleBackupScheduleNeedsReview
        expr: max by (job) (coracle_backup_schedule_needs_review) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The backup schedule has not been set again since a recovery or a restore"
          runbook_url: docs/operators/alerts.md#backups
      - alert: CoracleBackupFails
        expr: max by (job) (coracle_backup_failures) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Scheduled backups are failing"
          runbook_url: docs/operators/alerts.md#backups
