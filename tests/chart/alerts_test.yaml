# promtool tests of the chart's alerts; `make chart` runs them. Each alert has a test with its name, and tests/chart/alerts.sh checks that.
#
# The cluster `firing` meets the alert's condition. `healthy` does not, `brief` meets it for less than the alert's `for`, and `hibernated`
# meets it while hibernated. Each test lists all firing alerts, so any other cluster that fires fails it.
rule_files: [../../charts/outrigger/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: OutriggerQuorumLost
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition{name="firing", condition="QuorumLost"}', values: 1+0x3}
      - {series: 'outrigger_operator_condition{name="healthy", condition="QuorumLost"}', values: 0+0x3}
      - {series: 'outrigger_operator_condition{name="brief", condition="QuorumLost"}', values: 0+0x2 1+0x1}
      - {series: 'outrigger_operator_condition{name="hibernated", condition="QuorumLost"}', values: 1+0x3}
      - {series: 'outrigger_operator_condition_reason{namespace="other", name="firing", condition="QuorumLost", reason="Hibernated"}', values: 1+0x3}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x3}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerQuorumLost", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{name="firing"}', value: 1}]

  - name: OutriggerUnavailable
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition{name="firing", condition="Available"}', values: 0+0x3}
      - {series: 'outrigger_operator_condition{name="healthy", condition="Available"}', values: 1+0x3}
      - {series: 'outrigger_operator_condition{name="brief", condition="Available"}', values: 1+0x2 0+0x1}
      - {series: 'outrigger_operator_condition{name="hibernated", condition="Available"}', values: 0+0x3}
      - {series: 'outrigger_operator_condition{name="ready", condition="Available"}', values: 0+0x3}
      - {series: 'outrigger_operator_condition{name="ready", condition="Ready"}', values: 1+0x3}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x3}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerUnavailable", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{name="firing"}', value: 1}]

  - name: OutriggerDiverged
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition{name="firing", condition="Diverged"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition{name="healthy", condition="Diverged"}', values: 0+0x2}
      - {series: 'outrigger_operator_condition{name="hibernated", condition="Diverged"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x2}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerDiverged", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{name="firing"}', value: 1}]

  - name: OutriggerStateMachineDiverged
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition{name="firing", condition="StateMachineDiverged"}', values: 1+0x3}
      - {series: 'outrigger_operator_condition{name="healthy", condition="StateMachineDiverged"}', values: 0+0x3}
      - {series: 'outrigger_operator_condition{name="brief", condition="StateMachineDiverged"}', values: 0+0x2 1}
      - {series: 'outrigger_operator_condition{name="hibernated", condition="StateMachineDiverged"}', values: 1+0x3}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x3}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerStateMachineDiverged", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{name="firing"}', value: 1}]

  - name: OutriggerVolumesTerminating
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition{name="firing", condition="VolumesTerminating"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition{name="healthy", condition="VolumesTerminating"}', values: 0+0x2}
      - {series: 'outrigger_operator_condition{name="hibernated", condition="VolumesTerminating"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x2}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerVolumesTerminating", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{name="firing"}', value: 1}]

  - name: OutriggerNoReadyApplication
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition{name="firing", condition="ApplicationUnavailable"}', values: 1+0x7}
      - {series: 'outrigger_operator_condition{name="healthy", condition="ApplicationUnavailable"}', values: 0+0x7}
      - {series: 'outrigger_operator_condition{name="brief", condition="ApplicationUnavailable"}', values: 0+0x2 1+0x5}
      - {series: 'outrigger_operator_condition{name="hibernated", condition="ApplicationUnavailable"}', values: 1+0x7}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x7}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerNoReadyApplication", alertstate="firing"})
        eval_time: 7m
        exp_samples: [{labels: '{name="firing"}', value: 1}]

  - name: OutriggerNoLeaderEndpoint
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition{name="firing", condition="Degraded"}', values: 1+0x12}
      - {series: 'outrigger_operator_condition_reason{name="firing", condition="Degraded", reason="NoLeaderEndpoint"}', values: 1+0x12}
      - {series: 'outrigger_operator_condition_reason{name="healthy", condition="Degraded", reason="Settled"}', values: 1+0x12}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="Degraded", reason="NoLeaderEndpoint"}', values: 1+0x12}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x12}
    promql_expr_test:
      - expr: count by (name, alertname) (ALERTS{alertname="OutriggerNoLeaderEndpoint", alertstate="firing"} or ALERTS{alertname="OutriggerDegraded"})
        eval_time: 12m
        exp_samples: [{labels: '{name="firing", alertname="OutriggerNoLeaderEndpoint"}', value: 1}]

  - name: OutriggerFilesBlocked
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_singleton_files_blocked{name="firing"}', values: 1+0x3}
      - {series: 'outrigger_operator_singleton_files_blocked{name="healthy"}', values: 0+0x3}
      - {series: 'outrigger_operator_singleton_files_blocked{name="brief"}', values: 0+0x2 1}
      - {series: 'outrigger_operator_singleton_files_blocked{name="hibernated"}', values: 1+0x3}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x3}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerFilesBlocked", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{name="firing"}', value: 1}]

  # The operator `a` is down from the fourth minute to the fortieth, and the cluster `deleted` was deleted before.
  - name: OutriggerLeaderServiceNotFollowing
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_leading{job="a"}', values: 1+0x3 stale _x35 1+0x3}
      - {series: 'outrigger_operator_leading{job="b"}', values: 1+0x43}
      - {series: 'outrigger_operator_condition{job="a", name="firing", condition="LeaderServiceReady"}', values: 1+0x3 stale _x35 1+0x3}
      - {series: 'outrigger_operator_condition{job="b", name="healthy", condition="LeaderServiceReady"}', values: 1+0x43}
      - {series: 'outrigger_operator_condition{job="a", name="deleted", condition="LeaderServiceReady"}', values: 1+0x1 stale}
      - {series: 'outrigger_operator_condition{job="a", name="without", condition="Ready"}', values: 1+0x3 stale}
      - {series: 'outrigger_operator_condition{job="a", name="hibernated", condition="LeaderServiceReady"}', values: 0+0x3 stale}
      - {series: 'outrigger_operator_condition_reason{job="a", name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x3 stale}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerLeaderServiceNotFollowing", alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{name="firing"}', value: 1}]
      - expr: count by (name) (ALERTS{alertname="OutriggerLeaderServiceNotFollowing"})
        eval_time: 42m
        exp_samples: []

  - name: OutriggerNoOperator
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_leading{pod="healthy"}', values: 1+0x9 stale}
      - {series: 'outrigger_operator_leading{pod="standby"}', values: 0+0x15}
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="OutriggerNoOperator", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{severity="critical"}', value: 1}]
      - expr: ALERTS{alertname="OutriggerNoOperator", alertstate="firing"}
        eval_time: 14m
        exp_samples: []

  - name: OutriggerStalled
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition{name="firing", condition="Stalled"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition{name="healthy", condition="Stalled"}', values: 0+0x2}
      - {series: 'outrigger_operator_condition{name="hibernated", condition="Stalled"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x2}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerStalled", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{name="firing"}', value: 1}]

  - name: OutriggerSidecarTooOld
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition_reason{name="firing", condition="Stalled", reason="SidecarTooOld"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition_reason{name="healthy", condition="Stalled", reason="RepairByHand"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="Stalled", reason="SidecarTooOld"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x2}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerSidecarTooOld", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{name="firing"}', value: 1}]

  - name: OutriggerDegraded
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition{name="firing", condition="Degraded"}', values: 1+0x12}
      - {series: 'outrigger_operator_condition{name="healthy", condition="Degraded"}', values: 0+0x12}
      - {series: 'outrigger_operator_condition{name="brief", condition="Degraded"}', values: 0+0x2 1+0x10}
      - {series: 'outrigger_operator_condition{name="hibernated", condition="Degraded"}', values: 1+0x12}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x12}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerDegraded", alertstate="firing"})
        eval_time: 12m
        exp_samples: [{labels: '{name="firing"}', value: 1}]

  - name: OutriggerRolloutStuck
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition{name="firing", condition="RolloutStuck"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition{name="healthy", condition="RolloutStuck"}', values: 0+0x2}
      - {series: 'outrigger_operator_condition{name="hibernated", condition="RolloutStuck"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x2}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerRolloutStuck", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{name="firing"}', value: 1}]

  - name: OutriggerQuorumOnOneNode
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition{name="firing", condition="QuorumOnOneNode"}', values: 1+0x32}
      - {series: 'outrigger_operator_condition{name="healthy", condition="QuorumOnOneNode"}', values: 0+0x32}
      - {series: 'outrigger_operator_condition{name="brief", condition="QuorumOnOneNode"}', values: 0+0x2 1+0x30}
      - {series: 'outrigger_operator_condition{name="hibernated", condition="QuorumOnOneNode"}', values: 1+0x32}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x32}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerQuorumOnOneNode", alertstate="firing"})
        eval_time: 32m
        exp_samples: [{labels: '{name="firing"}', value: 1}]

  - name: OutriggerNotBackedUp
    interval: 5m
    input_series:
      - {series: 'outrigger_operator_condition{name="firing", condition="BackedUp"}', values: 0+0x301}
      - {series: 'outrigger_operator_condition{name="healthy", condition="BackedUp"}', values: 1+0x301}
      - {series: 'outrigger_operator_condition{name="brief", condition="BackedUp"}', values: 1 0+0x300}
      - {series: 'outrigger_operator_condition{name="hibernated", condition="BackedUp"}', values: 0+0x301}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x301}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerNotBackedUp", alertstate="firing"})
        eval_time: 1502m
        exp_samples: [{labels: '{name="firing"}', value: 1}]

  - name: OutriggerBackupOverdue
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition_reason{name="firing", condition="BackedUp", reason="BackupOverdue"}', values: 1+0x32}
      - {series: 'outrigger_operator_condition_reason{name="firing-2", condition="BackedUp", reason="BackupFailed"}', values: 1+0x32}
      - {series: 'outrigger_operator_condition_reason{name="healthy", condition="BackedUp", reason="NoBackupYet"}', values: 1+0x32}
      - {series: 'outrigger_operator_condition_reason{name="brief", condition="BackedUp", reason="BackupOverdue"}', values: _x3 1+0x30}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="BackedUp", reason="BackupOverdue"}', values: 1+0x32}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x32}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerBackupOverdue", alertstate="firing"})
        eval_time: 32m
        exp_samples: [{labels: '{name="firing"}', value: 1}, {labels: '{name="firing-2"}', value: 1}]

  - name: OutriggerArchiveBehind
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_archive_lag_seconds{name="firing"}', values: 20+60x8}
      - {series: 'outrigger_operator_archive_lag_seconds{name="firing-2"}', values: 0+0x8}
      - {series: 'outrigger_operator_archive_window_start_timestamp_seconds{name="firing"}', values: 1+0x8}
      - {series: 'outrigger_operator_archive_window_start_timestamp_seconds{name="healthy"}', values: 1+0x8}
      - {series: 'outrigger_operator_archive_window_start_timestamp_seconds{name="brief"}', values: 1+0x8}
      - {series: 'outrigger_operator_archive_lag_seconds{name="healthy"}', values: 0+0x8}
      - {series: 'outrigger_operator_archive_lag_seconds{name="brief"}', values: 0+0x4 20+60x3}
      - {series: 'outrigger_operator_archive_lag_seconds{name="hibernated"}', values: 20+60x8}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x8}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerArchiveBehind", alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{name="firing"}', value: 1}, {labels: '{name="firing-2"}', value: 1}]

  - name: OutriggerBackupVerificationFailed
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition_reason{name="firing", condition="BackedUp", reason="VerificationFailed"}', values: 1+0x17}
      - {series: 'outrigger_operator_condition_reason{name="healthy", condition="BackedUp", reason="Archiving"}', values: 1+0x17}
      - {series: 'outrigger_operator_condition_reason{name="brief", condition="BackedUp", reason="VerificationFailed"}', values: _x5 1+0x12}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="BackedUp", reason="VerificationFailed"}', values: 1+0x17}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x17}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerBackupVerificationFailed", alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{name="firing"}', value: 1}]

  - name: OutriggerClientCertificate
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition_reason{name="firing", condition="TLSReady", reason="CertificateExpiring"}', values: 1+0x12}
      - {series: 'outrigger_operator_condition_reason{name="firing-2", condition="TLSReady", reason="CertificateUnusable"}', values: 1+0x12}
      - {series: 'outrigger_operator_condition_reason{name="healthy", condition="TLSReady", reason="CertificateValid"}', values: 1+0x12}
      - {series: 'outrigger_operator_condition_reason{name="brief", condition="TLSReady", reason="CertificateExpiring"}', values: _x3 1+0x10}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="TLSReady", reason="CertificateExpiring"}', values: 1+0x12}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x12}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerClientCertificate", alertstate="firing"})
        eval_time: 12m
        exp_samples: [{labels: '{name="firing"}', value: 1}, {labels: '{name="firing-2"}', value: 1}]

  - name: OutriggerNearLimit
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition{name="firing", condition="SpaceLow"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition{name="healthy", condition="SpaceLow"}', values: 0+0x2}
      - {series: 'outrigger_operator_condition{name="hibernated", condition="SpaceLow"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition{name="firing-2", condition="Undersized"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x2}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerNearLimit", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{name="firing"}', value: 1}, {labels: '{name="firing-2"}', value: 1}]

  - name: OutriggerPodsFailing
    interval: 1m
    input_series:
      - {series: 'outrigger_operator_condition{name="firing", condition="ContainersFailing"}', values: 1+0x12}
      - {series: 'outrigger_operator_condition{name="healthy", condition="ContainersFailing"}', values: 0+0x12}
      - {series: 'outrigger_operator_condition{name="brief", condition="ContainersFailing"}', values: 0+0x2 1+0x10}
      - {series: 'outrigger_operator_condition{name="hibernated", condition="ContainersFailing"}', values: 1+0x12}
      - {series: 'outrigger_operator_condition{name="firing-2", condition="StateMachineNotReady"}', values: 1+0x12}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x12}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="OutriggerPodsFailing", alertstate="firing"})
        eval_time: 12m
        exp_samples: [{labels: '{name="firing"}', value: 1}, {labels: '{name="firing-2"}', value: 1}]

  - name: OutriggerMemberWithoutLeader
    interval: 1m
    input_series:
      - {series: 'outrigger_raft_has_leader{raftcluster="firing", pool="voters"}', values: 0+0x3}
      - {series: 'outrigger_raft_has_leader{raftcluster="healthy", pool="voters"}', values: 1+0x3}
      - {series: 'outrigger_raft_has_leader{raftcluster="brief", pool="voters"}', values: 1+0x2 0+0x1}
      - {series: 'outrigger_raft_has_leader{raftcluster="hibernated", pool="voters"}', values: 0+0x3}
      - {series: 'outrigger_raft_role{raftcluster="firing", pool="voters", role="learner"}', values: 0+0x3}
      - {series: 'outrigger_raft_has_leader{raftcluster="learner-by-pool", pool="learners"}', values: 0+0x3}
      - {series: 'outrigger_raft_has_leader{raftcluster="learner-by-role"}', values: 0+0x3}
      - {series: 'outrigger_raft_role{raftcluster="learner-by-role", role="learner"}', values: 1+0x3}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x3}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerMemberWithoutLeader", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]

  - name: OutriggerFrequentLeaderChanges
    interval: 1m
    input_series:
      - {series: 'outrigger_raft_leader_changes_total{raftcluster="firing"}', values: 0+0x9 1 2 3 4+0x7}
      - {series: 'outrigger_raft_leader_changes_total{raftcluster="healthy", pod="a"}', values: 0+0x9 1 2 3+0x8}
      - {series: 'outrigger_raft_leader_changes_total{raftcluster="healthy", pod="b"}', values: 0+0x9 1 2 3+0x8}
      - {series: 'outrigger_raft_leader_changes_total{raftcluster="learner-by-pool", pool="learners"}', values: 0+0x9 1 2 3 4+0x7}
      - {series: 'outrigger_raft_leader_changes_total{raftcluster="learner-by-role"}', values: 0+0x9 1 2 3 4+0x7}
      - {series: 'outrigger_raft_role{raftcluster="learner-by-role", role="learner"}', values: 1+0x20}
      - {series: 'outrigger_raft_leader_changes_total{raftcluster="hibernated"}', values: 0+0x9 1 2 3 4+0x7}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x20}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerFrequentLeaderChanges", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]

  - name: OutriggerLearnerBehind
    interval: 1m
    input_series:
      - {series: 'outrigger_peer_lag_entries{raftcluster="firing", peer="a"}', values: 4097+0x12}
      - {series: 'outrigger_peer_active{raftcluster="firing", peer="a"}', values: 1+0x12}
      - {series: 'outrigger_peer_is_learner{raftcluster="firing", peer="a"}', values: 1+0x12}
      - {series: 'outrigger_peer_lag_entries{raftcluster="firing-2", peer="a"}', values: 0+0x12}
      - {series: 'outrigger_peer_active{raftcluster="firing-2", peer="a"}', values: 0+0x12}
      - {series: 'outrigger_peer_is_learner{raftcluster="firing-2", peer="a"}', values: 1+0x12}
      - {series: 'outrigger_raft_has_leader{raftcluster="firing-3", pool="learners", pod="a"}', values: 0+0x12}
      - {series: 'outrigger_raft_is_leader{raftcluster="firing-3", pod="b"}', values: 1+0x12}
      - {series: 'outrigger_raft_has_leader{raftcluster="no-quorum", pool="learners", pod="a"}', values: 0+0x12}
      - {series: 'outrigger_raft_is_leader{raftcluster="no-quorum", pod="b"}', values: 0+0x12}
      - {series: 'outrigger_peer_lag_entries{raftcluster="healthy", peer="a"}', values: 4096+0x12}
      - {series: 'outrigger_peer_active{raftcluster="healthy", peer="a"}', values: 1+0x12}
      - {series: 'outrigger_peer_is_learner{raftcluster="healthy", peer="a"}', values: 1+0x12}
      - {series: 'outrigger_peer_lag_entries{raftcluster="brief", peer="a"}', values: 0+0x2 9000+0x10}
      - {series: 'outrigger_peer_active{raftcluster="brief", peer="a"}', values: 1+0x12}
      - {series: 'outrigger_peer_is_learner{raftcluster="brief", peer="a"}', values: 1+0x12}
      - {series: 'outrigger_peer_lag_entries{raftcluster="voter", peer="a"}', values: 9000+0x12}
      - {series: 'outrigger_peer_active{raftcluster="voter", peer="a"}', values: 0+0x12}
      - {series: 'outrigger_peer_is_learner{raftcluster="voter", peer="a"}', values: 0+0x12}
      - {series: 'outrigger_peer_lag_entries{raftcluster="hibernated", peer="a"}', values: 9000+0x12}
      - {series: 'outrigger_peer_active{raftcluster="hibernated", peer="a"}', values: 0+0x12}
      - {series: 'outrigger_peer_is_learner{raftcluster="hibernated", peer="a"}', values: 1+0x12}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x12}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerLearnerBehind", alertstate="firing"})
        eval_time: 12m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}, {labels: '{raftcluster="firing-2"}', value: 1}, {labels: '{raftcluster="firing-3"}', value: 1}]

  - name: OutriggerMemberStalled
    interval: 1m
    input_series:
      - {series: 'outrigger_stalled{raftcluster="firing", component="wal"}', values: 1+0x3}
      - {series: 'outrigger_stalled{raftcluster="healthy", component="wal"}', values: 0+0x3}
      - {series: 'outrigger_stalled{raftcluster="brief", component="wal"}', values: 0+0x2 1+0x1}
      - {series: 'outrigger_stalled{raftcluster="hibernated", component="wal"}', values: 1+0x3}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x3}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerMemberStalled", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]

  - name: OutriggerSlowFsync
    interval: 1m
    input_series:
      - {series: 'outrigger_wal_fsync_seconds_bucket{raftcluster="firing", le="0.0512"}', values: 0+980x12}
      - {series: 'outrigger_wal_fsync_seconds_bucket{raftcluster="firing", le="0.1024"}', values: 0+980x12}
      - {series: 'outrigger_wal_fsync_seconds_bucket{raftcluster="firing", le="0.2048"}', values: 0+1000x12}
      - {series: 'outrigger_wal_fsync_seconds_bucket{raftcluster="firing", le="+Inf"}', values: 0+1000x12}
      - {series: 'outrigger_wal_fsync_seconds_bucket{raftcluster="healthy", le="0.0512"}', values: 0+995x12}
      - {series: 'outrigger_wal_fsync_seconds_bucket{raftcluster="healthy", le="0.1024"}', values: 0+995x12}
      - {series: 'outrigger_wal_fsync_seconds_bucket{raftcluster="healthy", le="0.2048"}', values: 0+1000x12}
      - {series: 'outrigger_wal_fsync_seconds_bucket{raftcluster="healthy", le="+Inf"}', values: 0+1000x12}
      - {series: 'outrigger_wal_fsync_seconds_bucket{raftcluster="hibernated", le="0.0512"}', values: 0+980x12}
      - {series: 'outrigger_wal_fsync_seconds_bucket{raftcluster="hibernated", le="0.1024"}', values: 0+980x12}
      - {series: 'outrigger_wal_fsync_seconds_bucket{raftcluster="hibernated", le="0.2048"}', values: 0+1000x12}
      - {series: 'outrigger_wal_fsync_seconds_bucket{raftcluster="hibernated", le="+Inf"}', values: 0+1000x12}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x12}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerSlowFsync", alertstate="firing"})
        eval_time: 12m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]

  - name: OutriggerWritesStoppedByAlarm
    interval: 1m
    input_series:
      - {series: 'outrigger_alarms_raised{raftcluster="firing"}', values: 1+0x2}
      - {series: 'outrigger_alarms_raised{raftcluster="healthy"}', values: 0+0x2}
      - {series: 'outrigger_alarms_raised{raftcluster="hibernated"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x2}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerWritesStoppedByAlarm", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]

  - name: OutriggerOutOfSpace
    interval: 1m
    input_series:
      - {series: 'outrigger_nospace{raftcluster="firing", cause="quota"}', values: 1+0x2}
      - {series: 'outrigger_nospace{raftcluster="healthy", cause="quota"}', values: 0+0x2}
      - {series: 'outrigger_nospace{raftcluster="hibernated", cause="quota"}', values: 1+0x2}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x2}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerOutOfSpace", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]

  - name: OutriggerCertificateExpires
    interval: 1m
    input_series:
      - {series: 'outrigger_peer_tls_certificate_expiry_seconds{raftcluster="firing"}', values: 777600+0x62}
      - {series: 'outrigger_peer_tls_certificate_expiry_seconds{raftcluster="healthy"}', values: 950400+0x62}
      - {series: 'outrigger_peer_tls_certificate_expiry_seconds{raftcluster="brief"}', values: 950400+0x2 777600+0x60}
      - {series: 'outrigger_peer_tls_certificate_expiry_seconds{raftcluster="hibernated"}', values: 777600+0x62}
      - {series: 'outrigger_peer_tls_certificate_expiry_seconds{raftcluster="plaintext"}', values: 0+0x62}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x62}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerCertificateExpires", alertstate="firing"})
        eval_time: 62m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]

  - name: OutriggerKeysLost
    interval: 1m
    input_series:
      - {series: 'outrigger_lost_keys{raftcluster="firing"}', values: 1+0x17}
      - {series: 'outrigger_lost_keys{raftcluster="healthy"}', values: 0+0x17}
      - {series: 'outrigger_lost_keys{raftcluster="brief"}', values: 0+0x16 1}
      - {series: 'outrigger_lost_keys{raftcluster="hibernated"}', values: 1+0x17}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x17}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerKeysLost", alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]

  - name: OutriggerValueAwaited
    interval: 1m
    input_series:
      - {series: 'outrigger_value_awaited{raftcluster="firing"}', values: 1+0x17}
      - {series: 'outrigger_value_awaited{raftcluster="healthy"}', values: 0+0x17}
      - {series: 'outrigger_value_awaited{raftcluster="brief"}', values: 0+0x16 1}
      - {series: 'outrigger_value_awaited{raftcluster="hibernated"}', values: 1+0x17}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x17}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerValueAwaited", alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]

  - name: OutriggerDamageNotRepaired
    interval: 1m
    input_series:
      - {series: 'outrigger_damaged_files{raftcluster="firing"}', values: 1+0x17}
      - {series: 'outrigger_damaged_files{raftcluster="healthy"}', values: 0+0x17}
      - {series: 'outrigger_damaged_files{raftcluster="brief"}', values: 0+0x16 1}
      - {series: 'outrigger_damaged_files{raftcluster="hibernated"}', values: 1+0x17}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x17}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerDamageNotRepaired", alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]

  - name: OutriggerAuditLinesDropped
    interval: 1m
    input_series:
      - {series: 'outrigger_audit_dropped_lines_total{raftcluster="firing", class="admin"}', values: 0+0x15 1 1}
      - {series: 'outrigger_audit_dropped_lines_total{raftcluster="healthy", class="admin"}', values: 5+0x17}
      - {series: 'outrigger_audit_dropped_lines_total{raftcluster="healthy", class="denied"}', values: 0+1x17}
      - {series: 'outrigger_audit_dropped_lines_total{raftcluster="hibernated", class="admin"}', values: 0+1x17}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x17}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerAuditLinesDropped", alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]

  - name: OutriggerSlowOutput
    interval: 1m
    input_series:
      - {series: 'outrigger_singleton_output_wait_seconds_bucket{raftcluster="firing", le="0.25"}', values: 0+90x17}
      - {series: 'outrigger_singleton_output_wait_seconds_bucket{raftcluster="firing", le="1.0"}', values: 0+100x17}
      - {series: 'outrigger_singleton_output_wait_seconds_bucket{raftcluster="firing", le="+Inf"}', values: 0+100x17}
      - {series: 'outrigger_singleton_output_wait_seconds_bucket{raftcluster="healthy", le="0.25"}', values: 0+100x17}
      - {series: 'outrigger_singleton_output_wait_seconds_bucket{raftcluster="healthy", le="1.0"}', values: 0+100x17}
      - {series: 'outrigger_singleton_output_wait_seconds_bucket{raftcluster="healthy", le="+Inf"}', values: 0+100x17}
      - {series: 'outrigger_singleton_output_wait_seconds_bucket{raftcluster="brief", le="0.25"}', values: 0+100x12 1250+50x4}
      - {series: 'outrigger_singleton_output_wait_seconds_bucket{raftcluster="brief", le="1.0"}', values: 0+100x17}
      - {series: 'outrigger_singleton_output_wait_seconds_bucket{raftcluster="brief", le="+Inf"}', values: 0+100x17}
      - {series: 'outrigger_singleton_output_wait_seconds_bucket{raftcluster="hibernated", le="0.25"}', values: 0+90x17}
      - {series: 'outrigger_singleton_output_wait_seconds_bucket{raftcluster="hibernated", le="1.0"}', values: 0+100x17}
      - {series: 'outrigger_singleton_output_wait_seconds_bucket{raftcluster="hibernated", le="+Inf"}', values: 0+100x17}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x17}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerSlowOutput", alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]

  - name: OutriggerStandbyBehind
    interval: 1m
    input_series:
      - {series: 'outrigger_singleton_standby_lag_seconds{raftcluster="firing"}', values: 90+60x17}
      - {series: 'outrigger_singleton_standby_lag_seconds{raftcluster="healthy"}', values: 1+0x17}
      - {series: 'outrigger_singleton_standby_lag_seconds{raftcluster="brief"}', values: 1+0x12 90+0x4}
      - {series: 'outrigger_singleton_standby_lag_seconds{raftcluster="unfit"}', values: 90+60x17}
      - {series: 'outrigger_singleton_standby_lag_seconds{raftcluster="hibernated"}', values: 90+60x17}
      - {series: 'outrigger_singleton_unfit{raftcluster="firing"}', values: 0+0x17}
      - {series: 'outrigger_singleton_unfit{raftcluster="unfit"}', values: 1+0x17}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x17}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerStandbyBehind", alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]

  - name: OutriggerPodUnfit
    interval: 1m
    input_series:
      - {series: 'outrigger_singleton_unfit{raftcluster="firing"}', values: 1+0x17}
      - {series: 'outrigger_singleton_unfit{raftcluster="healthy"}', values: 0+0x17}
      - {series: 'outrigger_singleton_unfit{raftcluster="brief"}', values: 0+0x14 1+0x2}
      - {series: 'outrigger_singleton_unfit{raftcluster="hibernated"}', values: 1+0x17}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x17}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerPodUnfit", alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]

  - name: OutriggerFilesComparedInFull
    interval: 1m
    input_series:
      - {series: 'outrigger_singleton_files_compared_bytes_total{raftcluster="firing", cause="mapped"}', values: 0+4000000000x40}
      - {series: 'outrigger_singleton_files_compared_bytes_total{raftcluster="firing", cause="open"}', values: 0+4000000000x40}
      - {series: 'outrigger_singleton_files_compared_bytes_total{raftcluster="healthy", cause="mapped"}', values: 0+4000000000x40}
      - {series: 'outrigger_singleton_files_compared_bytes_total{raftcluster="brief", cause="new"}', values: 0+0x24 0+8000000000x15}
      - {series: 'outrigger_singleton_files_compared_bytes_total{raftcluster="hibernated", cause="mapped"}', values: 0+8000000000x40}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x40}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerFilesComparedInFull", alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]

  - name: OutriggerMemberNotScraped
    interval: 1m
    input_series:
      - {series: 'up{raftcluster="firing", container="outrigger-sidecar"}', values: 0+0x17}
      - {series: 'up{raftcluster="healthy", container="outrigger-sidecar"}', values: 1+0x17}
      - {series: 'up{raftcluster="brief", container="outrigger-sidecar"}', values: 1+0x2 0+0x15}
      - {series: 'up{raftcluster="hibernated", container="outrigger-sidecar"}', values: 0+0x17}
      - {series: 'up{raftcluster="application", container="app"}', values: 0+0x17}
      - {series: 'outrigger_operator_condition_reason{name="hibernated", condition="QuorumLost", reason="Hibernated"}', values: 1+0x17}
    promql_expr_test:
      - expr: count by (raftcluster) (ALERTS{alertname="OutriggerMemberNotScraped", alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{raftcluster="firing"}', value: 1}]
