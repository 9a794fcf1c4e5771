# Run with `promtool test rules alerts.test.yml`. In each case one alert fires, for the job "bad" only, and not at once.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: CoracleNodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="bad"}', values: 1 0x40}
      - {series: 'coracle_build_info{job="bad"}', values: 1 stale}
      - {series: 'up{job="bad",instance="n2"}', values: 1x40}
      - {series: 'coracle_build_info{job="bad",instance="n2"}', values: 1x40}
      - {series: 'up{job="good"}', values: 1x40}
      - {series: 'coracle_build_info{job="good"}', values: 1x40}
      - {series: 'up{job="another-program"}', values: 0x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: &firing 'count by (alertname, job) (ALERTS{alertstate="firing"})'}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleNodeDown",job="bad"}', value: 1}], expr: *firing}
  # The alert outlasts the one-day lookback of the node's own metric, and resolves when a node returns.
  - name: CoracleClusterDown
    interval: 5m
    input_series:
      - {series: 'up{job="bad",instance="n1"}', values: 1 0x310 1x5}
      - {series: 'coracle_build_info{job="bad",instance="n1"}', values: 1 stale}
      - {series: 'up{job="bad",instance="another-program"}', values: 1x316}
      - {series: 'up{job="gone",instance="n1"}', values: 1 stale}
      - {series: 'coracle_build_info{job="gone",instance="n1"}', values: 1 stale}
      - {series: 'up{job="another-program"}', values: 0x316}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: &critical 'count by (alertname, job) (ALERTS{alertstate="firing",severity="critical"})'}
      - eval_time: 30m
        expr: *critical
        exp_samples:
          - {labels: '{alertname="CoracleClusterDown",job="bad"}', value: 1}
          - {labels: '{alertname="CoracleClusterDown",job="gone"}', value: 1}
      - {eval_time: 25h, exp_samples: [{labels: '{alertname="CoracleClusterDown",job="bad"}', value: 1}], expr: *critical}
      - {eval_time: 26h10m, exp_samples: [], expr: *firing}
  - name: CoracleNoLeader
    interval: 1m
    input_series:
      - {series: 'coracle_raft_has_leader{job="bad",fsm="kv",instance="n1"}', values: 0x40}
      - {series: 'coracle_raft_has_leader{job="bad",fsm="kv",instance="n2"}', values: 0x40}
      - {series: 'coracle_raft_has_leader{job="good",fsm="kv",instance="n1"}', values: 0x40}
      - {series: 'coracle_raft_has_leader{job="good",fsm="kv",instance="n2"}', values: 1x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleNoLeader",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleFsmUnavailable
    interval: 1m
    input_series:
      - {series: 'coracle_fsm_availability{job="bad",fsm="kv",availability="unavailable"}', values: 1x40}
      - {series: 'coracle_fsm_availability{job="good",fsm="kv",availability="unavailable"}', values: 0x40}
      - {series: 'coracle_fsm_availability{job="good",instance="n3",fsm="kv",availability="unavailable"}', values: 1x40}
      - {series: 'coracle_cluster_fsms{job="bad",availability="unavailable"}', values: 1x40}
      - {series: 'coracle_cluster_fsms{job="good",availability="unavailable"}', values: 0x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - eval_time: 30m
        expr: *firing
        exp_samples: [{labels: '{alertname="CoracleFsmUnavailable",job="bad"}', value: 1}]
  - name: CoracleFsmUnavailable beyond metrics.max_fsms
    interval: 1m
    input_series:
      - {series: 'coracle_cluster_fsms{job="bad",availability="unavailable"}', values: 1x40}
      - {series: 'coracle_cluster_fsms{job="good",availability="unavailable"}', values: 0x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - eval_time: 30m
        expr: *firing
        exp_samples: [{labels: '{alertname="CoracleFsmUnavailable",job="bad"}', value: 1}]
  - name: CoracleFsmUnderReplicated
    interval: 1m
    input_series:
      - {series: 'coracle_cluster_fsms{job="bad",availability="under_replicated"}', values: 1x40}
      - {series: 'coracle_cluster_fsms{job="good",availability="under_replicated"}', values: 0x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - eval_time: 30m
        expr: *firing
        exp_samples: [{labels: '{alertname="CoracleFsmUnderReplicated",job="bad"}', value: 1}]
  - name: CoracleMoveStalled
    interval: 1m
    input_series:
      - {series: 'coracle_cluster_work_problems{job="bad",kind="moves"}', values: 1x40}
      - {series: 'coracle_cluster_work_problems{job="good",kind="moves"}', values: 0x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - eval_time: 30m
        expr: *firing
        exp_samples: [{labels: '{alertname="CoracleMoveStalled",job="bad"}', value: 1}]
  - name: CoracleTimersOverdue
    interval: 1m
    input_series:
      - {series: 'coracle_cluster_work_problems{job="bad",kind="timers"}', values: 1x40}
      - {series: 'coracle_cluster_work_problems{job="good",kind="timers"}', values: 0x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - eval_time: 30m
        expr: *firing
        exp_samples: [{labels: '{alertname="CoracleTimersOverdue",job="bad"}', value: 1}]
  - name: CoracleWorkDropped
    interval: 1m
    input_series:
      - {series: 'coracle_cluster_work_problems{job="bad",kind="dropped"}', values: 1x40}
      - {series: 'coracle_cluster_work_problems{job="good",kind="dropped"}', values: 0x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - eval_time: 30m
        expr: *firing
        exp_samples: [{labels: '{alertname="CoracleWorkDropped",job="bad"}', value: 1}]
  - name: CoracleLinkFailing
    interval: 1m
    input_series:
      - {series: 'coracle_link_failing{job="bad",fsm="kv",link="out"}', values: 1x40}
      - {series: 'coracle_link_failing{job="good",fsm="kv",link="out"}', values: 0x40}
      - {series: 'coracle_link_backlog_age_seconds{job="bad",fsm="kv",link="out"}', values: 90x40}
      - {series: 'coracle_link_backlog_age_seconds{job="good",fsm="kv",link="out"}', values: 90x40}
      - {series: 'coracle_cluster_work_problems{job="bad",kind="messages"}', values: 1x40}
      - {series: 'coracle_cluster_work_problems{job="good",kind="messages"}', values: 0x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - eval_time: 30m
        expr: *firing
        exp_samples: [{labels: '{alertname="CoracleLinkFailing",job="bad"}', value: 1}]
  - name: CoracleLinkFailing beyond metrics.max_fsms
    interval: 1m
    input_series:
      - {series: 'coracle_cluster_work_problems{job="bad",kind="messages"}', values: 1x40}
      - {series: 'coracle_cluster_work_problems{job="good",kind="messages"}', values: 0x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - eval_time: 30m
        expr: *firing
        exp_samples: [{labels: '{alertname="CoracleLinkFailing",job="bad"}', value: 1}]
  - name: CoracleQuorumAtRisk
    interval: 1m
    input_series:
      - {series: 'coracle_raft_quorum_tolerance{job="bad",fsm="kv"}', values: 0x40}
      - {series: 'coracle_raft_peer_match_index{job="bad",fsm="kv",peer="2"}', values: 9x40}
      - {series: 'coracle_raft_quorum_tolerance{job="good",fsm="kv"}', values: 1x40}
      - {series: 'coracle_raft_peer_match_index{job="good",fsm="kv",peer="2"}', values: 9x40}
      - {series: 'coracle_raft_quorum_tolerance{job="good",fsm="single"}', values: 0x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleQuorumAtRisk",job="bad"}', value: 1}], expr: *firing}
  - name: CoraclePeerUnreachable
    interval: 1m
    input_series:
      - {series: 'coracle_quic_connected{job="bad",peer="2"}', values: 0x40}
      - {series: 'coracle_quic_connected{job="good",peer="2"}', values: 1x27 0x10}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoraclePeerUnreachable",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleFrequentElections
    interval: 1m
    input_series:
      - {series: 'coracle_raft_term{job="bad",fsm="kv"}', values: 1+1x40}
      - {series: 'coracle_raft_term{job="good",fsm="kv"}', values: 1x20 4x20}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleFrequentElections",job="bad"}', value: 1}], expr: *firing}
  - name: CoraclePacketLoss
    interval: 1m
    input_series:
      - {series: 'coracle_quic_lost_packets_total{job="bad",peer="2"}', values: 0+900x40}
      - {series: 'coracle_quic_lost_packets_total{job="good",peer="2"}', values: 0+60x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoraclePacketLoss",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleFollowerLags
    interval: 1m
    input_series:
      - {series: 'coracle_raft_peer_lag_entries{job="bad",fsm="kv",peer="2"}', values: 0+500x40}
      - {series: 'coracle_raft_peer_lag_entries{job="good",fsm="kv",peer="2"}', values: 20x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleFollowerLags",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleDiskSlow
    interval: 1m
    input_series:
      - {series: 'coracle_log_fsync_seconds_bucket{job="bad",le="0.0243"}', values: 0+50x40}
      - {series: 'coracle_log_fsync_seconds_bucket{job="bad",le="0.0729"}', values: 0+100x40}
      - {series: 'coracle_log_fsync_seconds_bucket{job="bad",le="+Inf"}', values: 0+100x40}
      - {series: 'coracle_log_fsync_seconds_bucket{job="good",le="0.0243"}', values: 0+100x40}
      - {series: 'coracle_log_fsync_seconds_bucket{job="good",le="0.0729"}', values: 0+100x40}
      - {series: 'coracle_log_fsync_seconds_bucket{job="good",le="+Inf"}', values: 0+100x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleDiskSlow",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleDiskFilling
    interval: 1m
    input_series:
      - {series: 'coracle_disk_used_ratio{job="bad"}', values: 0.85x40}
      - {series: 'coracle_disk_used_ratio{job="good"}', values: 0.75x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleDiskFilling",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleDiskFull
    interval: 1m
    input_series:
      - {series: 'coracle_store_low_space{job="bad"}', values: 1x40}
      - {series: 'coracle_store_low_space{job="good"}', values: 0x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleDiskFull",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleClockWrong
    interval: 1m
    input_series:
      - {series: 'coracle_clock_wrong{job="bad"}', values: 1x27 0x10}
      - {series: 'coracle_clock_held{job="bad"}', values: 0x27 1x10}
      - {series: 'coracle_clock_wrong{job="good"}', values: 0x40}
      - {series: 'coracle_clock_held{job="good"}', values: 0x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleClockWrong",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleTimeAhead
    interval: 1m
    input_series:
      - {series: 'coracle_clock_log_ahead_seconds{job="bad"}', values: 9000x40}
      - {series: 'coracle_clock_log_ahead_seconds{job="good"}', values: 0x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleTimeAhead",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleCertificateExpires
    interval: 1m
    input_series:
      - {series: 'coracle_tls_cert_expiry_timestamp_seconds{job="bad",cert="node"}', values: 2500000x40}
      - {series: 'coracle_tls_cert_expiry_timestamp_seconds{job="good",cert="node"}', values: 2700000x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleCertificateExpires",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleFsmStopped
    interval: 1m
    input_series:
      - {series: 'coracle_fsm_state{job="bad",fsm="kv",state="halted"}', values: 1x40}
      - {series: 'coracle_fsm_state{job="good",fsm="kv",state="running"}', values: 1x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleFsmStopped",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleReplicaDiverged
    interval: 1m
    input_series:
      - {series: 'coracle_fsm_quarantines_total{job="bad"}', values: 0x10 1x30}
      - {series: 'coracle_fsm_quarantines_total{job="good"}', values: 1x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleReplicaDiverged",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleFsmUnexportable
    interval: 1m
    input_series:
      - {series: 'coracle_fsm_unexportable{job="bad",fsm="kv"}', values: 1x40}
      - {series: 'coracle_fsm_unexportable{job="good",fsm="kv"}', values: 0x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleFsmUnexportable",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleStateNearLimit
    interval: 1m
    input_series:
      - {series: 'coracle_fsm_upgrade_needs_ratio{job="bad",fsm="kv",limit="memory_bytes"}', values: 0.8x40}
      - {series: 'coracle_fsm_upgrade_needs_ratio{job="good",fsm="kv",limit="memory_bytes"}', values: 0.7x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleStateNearLimit",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleTablesNearLimit
    interval: 1m
    input_series:
      - {series: 'coracle_fsm_store_used_ratio{job="bad",fsm="kv"}', values: 0.8x40}
      - {series: 'coracle_fsm_store_used_ratio{job="good",fsm="kv"}', values: 0.7x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleTablesNearLimit",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleCommandsAtLimit
    interval: 1m
    input_series:
      - {series: 'coracle_fsm_commands_at_limit_ratio{job="bad",instance="a",fsm="kv"}', values: 0.75x40}
      - {series: 'coracle_raft_is_leader{job="bad",instance="a",fsm="kv"}', values: 1x40}
      - {series: 'coracle_fsm_commands_at_limit_ratio{job="good",instance="a",fsm="kv"}', values: 0.5x40}
      - {series: 'coracle_raft_is_leader{job="good",instance="a",fsm="kv"}', values: 1x40}
      - {series: 'coracle_fsm_commands_at_limit_ratio{job="good",instance="b",fsm="kv"}', values: 1x40}
      - {series: 'coracle_raft_is_leader{job="good",instance="b",fsm="kv"}', values: 0x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleCommandsAtLimit",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleCommandsFail
    interval: 1m
    input_series:
      - {series: 'coracle_fsm_apply_total{job="bad",fsm="kv",result="failed"}', values: 0+50x40}
      - {series: 'coracle_fsm_apply_total{job="bad",fsm="kv",result="refused"}', values: 0+900x40}
      - {series: 'coracle_fsm_apply_total{job="good",fsm="kv",result="failed"}', values: 0+1x40}
      - {series: 'coracle_fsm_apply_total{job="good",fsm="kv",result="refused"}', values: 0+900x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleCommandsFail",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleTimersDormant
    interval: 1m
    input_series:
      - {series: 'coracle_fsm_dormant_timers{job="bad",fsm="kv"}', values: 0 2x40}
      - {series: 'coracle_fsm_dormant_timers{job="good",fsm="kv"}', values: 1x10 0x30}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleTimersDormant",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleLinkHeld
    interval: 1m
    input_series:
      - {series: 'coracle_link_held{job="bad",fsm="bank",link="out"}', values: 0 1x40}
      - {series: 'coracle_link_held{job="good",fsm="bank",link="out"}', values: 1x10 0x30}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleLinkHeld",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleLinkHeldByReceiver
    interval: 1m
    input_series:
      - {series: 'coracle_link_held_incoming{job="bad",fsm="bank"}', values: 0 2x40}
      - {series: 'coracle_link_held_incoming{job="good",fsm="bank"}', values: 1x10 0x30}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleLinkHeldByReceiver",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleLinkBehind
    interval: 1m
    input_series:
      - {series: 'coracle_link_backlog_age_seconds{job="bad",fsm="bank",link="out"}', values: 0+60x40}
      - {series: 'coracle_link_backlog_age_seconds{job="good",fsm="bank",link="out"}', values: 299x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleLinkBehind",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleLinkFull
    interval: 1m
    input_series:
      - {series: 'coracle_link_full{job="bad",fsm="bank",link="out"}', values: 0 1x40}
      - {series: 'coracle_link_full{job="good",fsm="bank",link="out"}', values: 0x27 1x3 0x10}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleLinkFull",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleAnswersDormant
    interval: 1m
    input_series:
      - {series: 'coracle_link_dormant_answers{job="bad",fsm="bank",link="out"}', values: 0 2x40}
      - {series: 'coracle_link_dormant_answers{job="good",fsm="bank",link="out"}', values: 1x10 0x30}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleAnswersDormant",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleUpgradeRolledBack
    interval: 1m
    input_series:
      - {series: 'coracle_fsm_automatic_rollback{job="bad",fsm="kv",result="done"}', values: 0 1x40}
      - {series: 'coracle_fsm_automatic_rollback{job="good",fsm="kv",result="done"}', values: 1x10 0x30}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleUpgradeRolledBack",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleRollbackFailed
    interval: 1m
    input_series:
      - {series: 'coracle_fsm_automatic_rollback{job="bad",fsm="kv",result="failed"}', values: 0 1x40}
      - {series: 'coracle_fsm_automatic_rollback{job="good",fsm="kv",result="failed"}', values: 1x10 0x30}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleRollbackFailed",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleCommandsSlow
    interval: 1m
    input_series:
      - {series: 'coracle_slow_commands_total{job="bad"}', values: 0+5x40}
      - {series: 'coracle_slow_commands_total{job="good"}', values: 0x20 90x20}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleCommandsSlow",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleBackupOverdue
    interval: 1m
    input_series:
      - {series: 'coracle_backup_age_seconds{job="bad"}', values: 7000+60x40}
      - {series: 'coracle_backup_interval_seconds{job="bad"}', values: 3600x40}
      - {series: 'coracle_backup_age_seconds{job="no-schedule"}', values: 9000x40}
      - {series: 'coracle_backup_interval_seconds{job="no-schedule"}', values: 0x40}
      - {series: 'coracle_backup_age_seconds{job="good"}', values: 3600+60x40}
      - {series: 'coracle_backup_interval_seconds{job="good"}', values: 3600x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleBackupOverdue",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleBackupUnverified
    interval: 1m
    input_series:
      - {series: 'coracle_backup_verified_age_seconds{job="bad"}', values: 7000+60x40}
      - {series: 'coracle_backup_verify_interval_seconds{job="bad"}', values: 3600x40}
      - {series: 'coracle_backup_verified_age_seconds{job="no-feature"}', values: 0x40}
      - {series: 'coracle_backup_verify_interval_seconds{job="no-feature"}', values: 0x40}
      - {series: 'coracle_backup_verified_age_seconds{job="good"}', values: 3600+60x40}
      - {series: 'coracle_backup_verify_interval_seconds{job="good"}', values: 3600x40}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleBackupUnverified",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleBackupHurt
    interval: 1m
    input_series:
      - {series: 'coracle_backups_hurt{job="bad"}', values: 0 1x40}
      - {series: 'coracle_backups_hurt{job="healed"}', values: 0x20 1x3 0x20}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleBackupHurt",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleBackupScheduleNeedsReview
    interval: 1m
    input_series:
      - {series: 'coracle_backup_schedule_needs_review{job="bad"}', values: 0 1x40}
      - {series: 'coracle_backup_schedule_needs_review{job="reviewed"}', values: 0x20 1x3 0x20}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleBackupScheduleNeedsReview",job="bad"}', value: 1}], expr: *firing}
  - name: CoracleBackupFails
    interval: 1m
    input_series:
      - {series: 'coracle_backup_failures{job="bad"}', values: 0 1 2x40}
      - {series: 'coracle_backup_failures{job="good"}', values: 0x20 1x3 0x20}
    promql_expr_test:
      - {eval_time: 0m, exp_samples: [], expr: *firing}
      - {eval_time: 30m, exp_samples: [{labels: '{alertname="CoracleBackupFails",job="bad"}', value: 1}], expr: *firing}
