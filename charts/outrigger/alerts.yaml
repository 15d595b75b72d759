# Alerts for Prometheus. The chart installs them with metrics.prometheusRule.enabled; without the Prometheus operator, name this file under
# rule_files. `severity` is critical where somebody has to be woken, and warning where the next working day is early enough.
#
# Those on outrigger_operator_* need the operators' metrics, with honor_labels; the last four need those of the members.
groups:
  - name: outrigger
    rules:
      - alert: OutriggerQuorumLost
        expr: max by (namespace, name) (outrigger_operator_condition{condition="QuorumLost"}) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: too few voters answer, and it takes no writes"
          description: "Begin with: kubectl outrigger quorum {{ $labels.name }} -n {{ $labels.namespace }}. Delete no pod and no volume before."
      - alert: OutriggerUnavailable
        # Not while it is hibernated: then it is Ready.
        expr: max by (namespace, name) (outrigger_operator_condition{condition="Available"}) == 0 unless max by (namespace, name) (outrigger_operator_condition{condition="Ready"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} takes no writes"
          description: "The reason: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
      - alert: OutriggerDiverged
        expr: max by (namespace, name) (outrigger_operator_condition{condition="Diverged"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} has lost acknowledged writes, which one member may still have"
          description: "Delete no volume. The member: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
      - alert: OutriggerVolumesTerminating
        expr: max by (namespace, name) (outrigger_operator_condition{condition="VolumesTerminating"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: somebody has deleted its claims, and the data goes with its pods"
          description: "Make a backup now: kubectl outrigger backup {{ $labels.name }} -n {{ $labels.namespace }} --wait"
      - alert: OutriggerNoReadyApplication
        expr: max by (namespace, name) (outrigger_operator_condition{condition="ApplicationUnavailable"}) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: the application works in none of its pods"
          description: "Check the application's logs, and run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
      - alert: OutriggerNoOperator
        expr: absent(outrigger_operator_leading == 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No Outrigger operator works: clusters serve, and nobody repairs or scales them"
          description: "Look at the operators' pods and logs, and at their Lease."
      - alert: OutriggerStalled
        expr: max by (namespace, name) (outrigger_operator_condition{condition="Stalled"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} waits for a person"
          description: "What for: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
      - alert: OutriggerDegraded
        expr: max by (namespace, name) (outrigger_operator_condition{condition="Degraded"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} tolerates fewer failures than its size promises"
          description: "The member that is not in step: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
      - alert: OutriggerRolloutStuck
        # The condition turns true after ten minutes without progress.
        expr: max by (namespace, name) (outrigger_operator_condition{condition="RolloutStuck"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: its rolling update makes no progress"
          description: "Fix or revert the spec. For the cause, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
      - alert: OutriggerQuorumOnOneNode
        expr: max by (namespace, name) (outrigger_operator_condition{condition="QuorumOnOneNode"}) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} runs a majority of its voters on one node"
          description: "Move a member to another node. For the node, run: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
      - alert: OutriggerNotBackedUp
        expr: max by (namespace, name) (outrigger_operator_condition{condition="BackedUp"}) == 0
        # For a daily schedule, whose first backup may be a day away.
        for: 25h
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} has no new backup"
          description: "Why: kubectl get raftbackups -n {{ $labels.namespace }}"
      - alert: OutriggerNearLimit
        expr: max by (namespace, name, condition) (outrigger_operator_condition{condition=~"SpaceLow|Undersized"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }} soon needs more room ({{ $labels.condition }})"
          description: "Which, and where: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
      - alert: OutriggerPodsFailing
        expr: max by (namespace, name, condition) (outrigger_operator_condition{condition=~"ContainersFailing|StateMachineNotReady"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "RaftCluster {{ $labels.namespace }}/{{ $labels.name }}: containers or applications in its pods do not work ({{ $labels.condition }})"
          description: "Which: kubectl outrigger status {{ $labels.name }} -n {{ $labels.namespace }}"
      - alert: OutriggerMemberWithoutLeader
        expr: outrigger_raft_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Member {{ $labels.instance }} knows no leader"
          description: "Seen by the member itself, so it needs no operator."
      - alert: OutriggerMemberStalled
        expr: outrigger_stalled == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.component }} of member {{ $labels.instance }} makes no progress"
          description: "Check the member's volume and node. The other members serve while they have a quorum."
      - alert: OutriggerWritesStoppedByAlarm
        expr: outrigger_alarms_raised > 0
        labels: {severity: critical}
        annotations:
          summary: "Member {{ $labels.instance }}: a client has raised an alarm, which stops writes"
          description: "etcdctl alarm list names it, and etcdctl alarm disarm ends it."
      - alert: OutriggerOutOfSpace
        expr: outrigger_nospace == 1
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.instance }} has no space left for writes"
          description: "Delete keys, or raise spec.consensus.quota."
      - alert: OutriggerCertificateExpires
        expr: outrigger_peer_tls_certificate_expiry_seconds - time() < 10 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of member {{ $labels.instance }} ends in less than ten days"
          description: "It is renewed after two thirds of its time: is the operator running, and may it write Secrets?"
