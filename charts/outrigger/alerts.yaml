# Alerts for Prometheus. The chart installs them with metrics.prometheusRule.enabled; without the Prometheus Operator, list this file under
# rule_files. `severity` is critical if somebody must be paged, and warning if the next working day is early enough.
# `runbook` is the page to read in Outrigger's repository; metrics.prometheusRule.runbookUrl adds a link to your copy of it.
#
# Each alert needs a test in tests/chart/alerts_test.yaml and a row in docs/operating/monitoring.md.
groups:
  - name: outrigger
    rules:
      # The operator's series call a cluster `name`, and the members' series `raftcluster`. This one has both labels.
      - record: outrigger:hibernated
        expr: |
          label_replace(
            max by (namespace, name) (outrigger_operator_condition_reason{condition="QuorumLost", reason="Hibernated"}),
            "raftcluster", "$1", "name", "(.+)")
      # The clusters with a leader Service. It repeats its last value while their operator is down, whose series are gone then.
      - record: outrigger:leader_service
        expr: |
          group by (job, namespace, name) (outrigger_operator_condition{condition="LeaderServiceReady"})
            unless on (namespace, name) outrigger:hibernated
          or group by (job, namespace, name) (outrigger:leader_service) unless on (job) outrigger_operator_leading == 1

      # These use the operator's metrics, scraped with honor_labels.
      - alert: OutriggerQuorumLost
        expr: |
          max by (namespace, name) (outrigger_operator_condition{condition="QuorumLost"}) == 1
          unless on (namespace, name) outrigger:hibernated
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: quorum is lost, and it accepts no writes"
          description: "Begin with: kubectl outrigger quorum {{ $labels.name }} -n {{ $labels.namespace }}. Do not delete any pod or PVC before that."
          runbook: docs/operating/disaster-recovery.md#quorum-lost
      - alert: OutriggerUnavailable
        expr: |
          max by (namespace, name) (outrigger_operator_condition{condition="Available"}) == 0
          unless max by (namespace, name) (outrigger_operator_condition{condition="Ready"}) == 1
          unless on (namespace, name) outrigger:hibernated
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} accepts no writes"
          description: "The reason: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/operating/troubleshooting.md#first-steps
      - alert: OutriggerDiverged
        expr: |
          max by (namespace, name) (outrigger_operator_condition{condition="Diverged"}) == 1
          unless on (namespace, name) outrigger:hibernated
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} has lost acknowledged writes, which one member may still have"
          description: "Delete no volume. The member: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/operating/disaster-recovery.md#preserve-a-volume
      - alert: OutriggerStateMachineDiverged
        expr: |
          max by (namespace, name) (outrigger_operator_condition{condition="StateMachineDiverged"}) == 1
          unless on (namespace, name) outrigger:hibernated
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: replicas of the application's state machine differ"
          description: "The pods and the first differing command: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/operating/troubleshooting.md#replicas-have-diverged
      - alert: OutriggerVolumesTerminating
        expr: |
          max by (namespace, name) (outrigger_operator_condition{condition="VolumesTerminating"}) == 1
          unless on (namespace, name) outrigger:hibernated
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: its PVCs were deleted, and the data is lost when its pods stop"
          description: "Make a backup now: kubectl outrigger backup {{ $labels.name }} -n {{ $labels.namespace }} --wait"
          runbook: docs/operating/disaster-recovery.md#deleted-pvcs
      - alert: OutriggerNoReadyApplication
        expr: |
          max by (namespace, name) (outrigger_operator_condition{condition="ApplicationUnavailable"}) == 1
          unless on (namespace, name) outrigger:hibernated
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: the application works in none of its pods"
          description: "Check the application's logs, and run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/reference/conditions.md#pods-and-rolling-updates
      - alert: OutriggerNoLeaderEndpoint
        # The condition turns true after 30 seconds without an endpoint.
        expr: |
          max by (namespace, name) (outrigger_operator_condition_reason{condition="Degraded", reason="NoLeaderEndpoint"})
          unless on (namespace, name) outrigger:hibernated
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: its leader Service has no endpoint"
          description: "Clients cannot reach the leader. For the cause, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/reference/conditions.md#leader-service
      - alert: OutriggerFilesBlocked
        expr: |
          max by (namespace, name) (outrigger_operator_singleton_files_blocked) == 1
          unless on (namespace, name) outrigger:hibernated
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: its singleton waits for its files, and clients get no response"
          description: "The files cannot be stored or read. For the cause, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/reference/conditions.md#singleton
      - alert: OutriggerLeaderServiceNotFollowing
        expr: outrigger:leader_service unless on (job) outrigger_operator_leading == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: its leader Service cannot follow a failover, because the operator is down"
          description: "The Service keeps its pod, even if that becomes a standby. Look at the operators' pods and logs, and at their Lease."
          runbook: docs/operating/troubleshooting.md#operator
      - alert: OutriggerNoOperator
        expr: absent(outrigger_operator_leading == 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No Outrigger operator is active: clusters keep serving, but are not repaired or scaled"
          description: "Look at the operators' pods and logs, and at their Lease."
          runbook: docs/operating/troubleshooting.md#operator
      - alert: OutriggerStalled
        expr: |
          max by (namespace, name) (outrigger_operator_condition{condition="Stalled"}) == 1
          unless on (namespace, name) outrigger:hibernated
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} needs manual intervention"
          description: "For the cause, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/reference/conditions.md#reasons
      - alert: OutriggerSidecarTooOld
        expr: |
          max by (namespace, name) (outrigger_operator_condition_reason{reason="SidecarTooOld"})
          unless on (namespace, name) outrigger:hibernated
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: a sidecar is too old to read its data"
          description: "Keep the volume and deploy the newer image. For the member, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/operating/upgrades.md#roll-back
      - alert: OutriggerDegraded
        expr: |
          max by (namespace, name) (outrigger_operator_condition{condition="Degraded"}) == 1
          unless on (namespace, name) outrigger_operator_condition_reason{condition="Degraded", reason="NoLeaderEndpoint"}
          unless on (namespace, name) outrigger:hibernated
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} tolerates fewer failures than its size promises"
          description: "A member is out of sync, or data is damaged. For the cause, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/reference/conditions.md#member-status
      - alert: OutriggerRolloutStuck
        # The condition turns true after ten minutes without progress.
        expr: |
          max by (namespace, name) (outrigger_operator_condition{condition="RolloutStuck"}) == 1
          unless on (namespace, name) outrigger:hibernated
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: its rolling update makes no progress"
          description: "Fix or revert the spec. For the cause, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/operating/upgrades.md#rolling-updates
      - alert: OutriggerQuorumOnOneNode
        expr: |
          max by (namespace, name) (outrigger_operator_condition{condition="QuorumOnOneNode"}) == 1
          unless on (namespace, name) outrigger:hibernated
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} runs a majority of its voters on one node or in one zone"
          description: "Move a member. For the node or zone, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/operating/scaling.md#spread-members-across-nodes
      - alert: OutriggerNotBackedUp
        expr: |
          max by (namespace, name) (outrigger_operator_condition{condition="BackedUp"}) == 0
          unless on (namespace, name) outrigger:hibernated
        # For a daily schedule, whose first backup may be a day away.
        for: 25h
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} has no new backup"
          description: "Why: kubectl get raftbackups -n {{ $labels.namespace }}"
          runbook: docs/reference/conditions.md#backups
      - alert: OutriggerBackupOverdue
        expr: |
          max by (namespace, name) (outrigger_operator_condition_reason{condition="BackedUp", reason=~"BackupOverdue|BackupFailed"})
          unless on (namespace, name) outrigger:hibernated
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: the latest backup failed, or two scheduled backups were missed"
          description: "For the cause, run: kubectl get raftbackups -o wide -n {{ $labels.namespace }}"
          runbook: docs/reference/conditions.md#backups
      - alert: OutriggerArchiveBehind
        expr: |
          (
            max by (namespace, name) (outrigger_operator_archive_lag_seconds) > 60
            or max by (namespace, name) (outrigger_operator_condition_reason{condition="BackedUp", reason="ArchiverUnavailable"})
            or max by (namespace, name) (outrigger_operator_archive_lag_seconds unless outrigger_operator_archive_window_start_timestamp_seconds)
          )
          unless on (namespace, name) outrigger:hibernated
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: recent commits cannot be restored from the archive"
          description: "For the cause and the recovery window, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/reference/conditions.md#backups
      - alert: OutriggerBackupVerificationFailed
        expr: |
          max by (namespace, name) (outrigger_operator_condition_reason{condition="BackedUp", reason="VerificationFailed"})
          unless on (namespace, name) outrigger:hibernated
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: a test restore of the backups failed"
          description: "For the cause, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/reference/conditions.md#backups
      - alert: OutriggerClientCertificate
        # The operator compares the time left with the certificate's lifetime, so short-lived certificates do not fire this.
        expr: |
          max by (namespace, name) (outrigger_operator_condition_reason{
            condition="TLSReady", reason=~"CertificateExpiring|CertificateUnusable|CertificateMissing|CertificateNotLoaded|WrongNames"
          })
          unless on (namespace, name) outrigger:hibernated
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: the certificate of its client port expires soon or cannot be used"
          description: "Read the condition TLSReady: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/reference/conditions.md#security
      - alert: OutriggerNearLimit
        expr: |
          max by (namespace, name, condition) (outrigger_operator_condition{condition=~"SpaceLow|Undersized"}) == 1
          unless on (namespace, name) outrigger:hibernated
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} is running out of capacity ({{ $labels.condition }})"
          description: "Which, and where: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/operating/scaling.md#quota-and-memory
      - alert: OutriggerPodsFailing
        expr: |
          max by (namespace, name, condition) (outrigger_operator_condition{condition=~"ContainersFailing|StateMachineNotReady"}) == 1
          unless on (namespace, name) outrigger:hibernated
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: containers or applications in its pods do not work ({{ $labels.condition }})"
          description: "Which: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
          runbook: docs/reference/conditions.md#pods-and-rolling-updates

      # These use the members' metrics, with the target labels of the chart's PodMonitors.
      - alert: OutriggerMemberWithoutLeader
        # Voters only. A learner that has not joined has no role yet, and targets of your own scrape configuration may have no pool.
        expr: |
          outrigger_raft_has_leader{pool!="learners"} == 0 unless ignoring (role) outrigger_raft_role{role="learner"} == 1
          unless on (namespace, raftcluster) outrigger:hibernated
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Member {{ $labels.instance }} has no leader"
          description: "Seen by the member itself, so it needs no operator."
          runbook: docs/reference/conditions.md#quorum-and-membership
      - alert: OutriggerFrequentLeaderChanges
        # Not `> 3`: increase() extrapolates three changes to slightly more.
        expr: |
          max by (namespace, raftcluster, job) (
            increase(outrigger_raft_leader_changes_total{pool!="learners"}[15m])
            unless ignoring (role) outrigger_raft_role{role="learner"} == 1
          ) >= 4
          unless on (namespace, raftcluster) outrigger:hibernated
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.raftcluster }} changed its leader more than 3 times in 15 minutes"
          description: "Check the voters' restarts, CPU throttling, WAL fsync latency and network."
          runbook: docs/operating/troubleshooting.md#frequent-leader-changes
      - alert: OutriggerLearnerBehind
        # The leader reports the learners that have joined, even if they are down. The others report that they have no leader.
        expr: |
          max by (namespace, raftcluster, peer) (
            (outrigger_peer_lag_entries > 4096 or outrigger_peer_active == 0) and outrigger_peer_is_learner == 1
            or label_replace(outrigger_raft_has_leader{pool="learners"} == 0, "peer", "$1", "pod", "(.+)")
              and on (namespace, raftcluster) outrigger_raft_is_leader == 1
          )
          unless on (namespace, raftcluster) outrigger:hibernated
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Learner {{ $labels.namespace }}/{{ $labels.peer }} is behind the leader or unreachable"
          description: "Its application reads stale data or gets errors. The quorum is not affected. Check the learner's pod, volume and network."
          runbook: docs/operating/troubleshooting.md#a-learner-is-behind
      - alert: OutriggerMemberStalled
        expr: |
          outrigger_stalled == 1
          unless on (namespace, raftcluster) outrigger:hibernated
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.component }} of member {{ $labels.instance }} makes no progress"
          description: "Check the member's volume and node. The other members serve while they have a quorum."
          runbook: docs/operating/troubleshooting.md#stalled-member
      - alert: OutriggerKeysLost
        expr: |
          max by (namespace, raftcluster) (outrigger_lost_keys) > 0
          unless on (namespace, raftcluster) outrigger:hibernated
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.raftcluster }} has keys whose value no member has"
          description: "Reads of them fail. Overwrite or delete the keys that `outrigger lost list` names."
          runbook: docs/operating/troubleshooting.md#a-value-is-lost
      - alert: OutriggerValueAwaited
        expr: |
          max by (namespace, raftcluster) (outrigger_value_awaited) > 0
          unless on (namespace, raftcluster) outrigger:hibernated
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.raftcluster }} has a member that cannot apply writes without a damaged value"
          description: "Start the missing members. If this lasts, `outrigger lost list` says what to do."
          runbook: docs/operating/troubleshooting.md#a-value-is-lost
      - alert: OutriggerDamageNotRepaired
        expr: |
          max by (namespace, raftcluster) (outrigger_damaged_files) > 0
          unless on (namespace, raftcluster) outrigger:hibernated
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.raftcluster }} has damaged files that are not repaired"
          description: "Do not restart the member. To find it, run: kubectl outrigger status {{ $labels.raftcluster }} -n {{ $labels.namespace }}"
          runbook: docs/operating/troubleshooting.md#a-file-is-damaged
      - alert: OutriggerSlowFsync
        expr: |
          histogram_quantile(0.99, rate(outrigger_wal_fsync_seconds_bucket[5m])) > 0.1
          unless on (namespace, raftcluster) outrigger:hibernated
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The 99th percentile of WAL fsync on member {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: "Check the member's volume, and what else writes to its disk."
          runbook: docs/operating/troubleshooting.md#stalled-member
      - alert: OutriggerWritesStoppedByAlarm
        expr: |
          outrigger_alarms_raised > 0
          unless on (namespace, raftcluster) outrigger:hibernated
        labels: {severity: critical}
        annotations:
          summary: "Member {{ $labels.instance }}: a client has raised an alarm, which stops writes"
          description: "In the sidecar, outrigger alarm list names it, and outrigger alarm disarm clears it."
          runbook: docs/operating/troubleshooting.md#out-of-space
      - alert: OutriggerOutOfSpace
        expr: |
          outrigger_nospace == 1
          unless on (namespace, raftcluster) outrigger:hibernated
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.instance }} has no space left for writes"
          description: "Delete keys, or raise spec.consensus.quota."
          runbook: docs/operating/troubleshooting.md#out-of-space
      - alert: OutriggerCertificateExpires
        # The series is 0 on a peer port without TLS.
        expr: |
          (outrigger_peer_tls_certificate_expiry_seconds > 0) - time() < 10 * 86400
          unless on (namespace, raftcluster) outrigger:hibernated
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of member {{ $labels.instance }} expires in less than ten days"
          description: "It is renewed after two thirds of its lifetime. Check that the operator is running and has the RBAC permissions to write Secrets."
          runbook: docs/operating/certificates.md#tls-errors
      - alert: OutriggerAuditLinesDropped
        # Lines about denied requests are rate-limited by design.
        expr: |
          increase(outrigger_audit_dropped_lines_total{class!="denied"}[15m]) > 0
          unless on (namespace, raftcluster) outrigger:hibernated
        labels: {severity: warning}
        annotations:
          summary: "The audit log of member {{ $labels.instance }} is missing lines of the class {{ $labels.class }}"
          description: "Audit fewer prefixes, or check what slows down the node's container logs."
          runbook: docs/operating/audit.md#dropped-lines
      - alert: OutriggerSlowOutput
        expr: |
          histogram_quantile(0.99, rate(outrigger_singleton_output_wait_seconds_bucket[5m])) > 0.25
          unless on (namespace, raftcluster) outrigger:hibernated
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The 99th percentile of the time that the singleton's output in {{ $labels.instance }} waits for its files is {{ $value | humanizeDuration }}"
          description: "For advice about slow files, run: kubectl outrigger status {{ $labels.raftcluster }} -n {{ $labels.namespace }}"
          runbook: docs/operating/troubleshooting.md#output-waits-long
      - alert: OutriggerStandbyBehind
        # An unfit pod has an alert of its own.
        expr: |
          outrigger_singleton_standby_lag_seconds > 60 unless outrigger_singleton_unfit == 1
          unless on (namespace, raftcluster) outrigger:hibernated
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The files of the standby {{ $labels.instance }} are {{ $value | humanizeDuration }} behind"
          description: "A failover would lose nothing, but would take longer. Check the pod's log, disk and CPU limit."
          runbook: docs/operating/troubleshooting.md#a-standby-is-behind
      - alert: OutriggerPodUnfit
        expr: |
          outrigger_singleton_unfit == 1
          unless on (namespace, raftcluster) outrigger:hibernated
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The pod {{ $labels.instance }} could not serve the singleton's files, so it cannot take over"
          description: "For the cause and the remedy, run: kubectl outrigger status {{ $labels.raftcluster }} -n {{ $labels.namespace }}"
          runbook: docs/operating/troubleshooting.md#a-pod-is-unfit
      - alert: OutriggerFilesComparedInFull
        expr: |
          sum without (cause) (rate(outrigger_singleton_files_compared_bytes_total[5m])) > 100 * 1024 * 1024
          unless on (namespace, raftcluster) outrigger:hibernated
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The wrapper in {{ $labels.instance }} reads {{ $value | humanize1024 }}B of files each second to find their changes"
          description: "This costs CPU and latency, but no data. For advice, run: kubectl outrigger status {{ $labels.raftcluster }} -n {{ $labels.namespace }}"
          runbook: docs/operating/troubleshooting.md#files-are-compared-in-full
      - alert: OutriggerMemberNotScraped
        expr: |
          up{container="outrigger-sidecar"} == 0
          unless on (namespace, raftcluster) outrigger:hibernated
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape member {{ $labels.namespace }}/{{ $labels.pod }}, so its other alerts cannot fire"
          description: "If the sidecar is running, check that your NetworkPolicies admit Prometheus to port 2381."
          runbook: docs/operating/monitoring.md#network-policies
