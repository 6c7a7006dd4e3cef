# Alerts for Zooid and for Apache ZooKeeper 3.9 and 3.10. docs/reference/alerts.md has a runbook for each.
#
# The scrape job must be named `zookeeper`. With several ensembles, give each a distinct `cluster` label; see
# prometheus.yml. Where 3.10 adds `_total` to a counter's name, the rules query both names.
# `runbook_url` is a path in this repository: prefix it with the URL of your copy.
groups:
  - name: zookeeper-ensemble
    rules:
      - alert: ZooKeeperWithoutLeader
        expr: |
          count by (job, cluster) (up{job="zookeeper"}) > 1
            unless on (job, cluster) leader_uptime{job="zookeeper"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The ensemble has no leader. All writes fail.
          runbook_url: docs/reference/alerts.md#zookeeperwithoutleader

      - alert: ZooKeeperNextLossStopsWrites
        expr: synced_followers{job="zookeeper"} <= floor(quorum_size{job="zookeeper"} / 2) and quorum_size{job="zookeeper"} > 2
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The leader {{ $labels.instance }} has too few synced followers ({{ $value }}). One more failure loses quorum."
          runbook_url: docs/reference/alerts.md#zookeepernextlossstopswrites

      - alert: ZooKeeperMemberDown
        expr: up{job="zookeeper"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is unreachable."
          runbook_url: docs/reference/alerts.md#zookeepermemberdown

      - alert: ZooKeeperMemberNotServing
        expr: up{job="zookeeper"} == 1 unless uptime{job="zookeeper"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running, but has no leader and is not serving clients."
          runbook_url: docs/reference/alerts.md#zookeepermembernotserving

      - alert: ZooKeeperElectsOften
        expr: |
          increase(looking_count{job="zookeeper"}[30m]) > 3
            or increase(looking_count_total{job="zookeeper"}[30m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lost its leader {{ $value | printf \"%.0f\" }} times in 30 minutes."
          runbook_url: docs/reference/alerts.md#zookeeperelectsoften

      - alert: ZooKeeperMemberBehind
        expr: |
          rate(learner_handler_qp_time_ms_sum{job="zookeeper"}[5m]) / rate(learner_handler_qp_time_ms_count{job="zookeeper"}[5m]) > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.key }} is {{ $value | printf "%.0f" }} ms behind the leader {{ $labels.instance }}.
          runbook_url: docs/reference/alerts.md#zookeepermemberbehind

      - alert: ZooKeeperCertificateEnds
        expr: certificate_days_left{job="zookeeper"} and certificate_renewal_overdue{job="zookeeper"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: A certificate of {{ $labels.instance }} ({{ $labels.key }}) expires {{ if lt $value 1.0 }}within a day{{ else }}in {{ $value | printf "%.0f" }} days{{ end }}.
          runbook_url: docs/reference/alerts.md#zookeepercertificateends

      - alert: ZooKeeperVoterImpaired
        expr: max by (job, cluster, member, fault) (voter_impaired{job="zookeeper"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.member }} is {{ $labels.fault }}, so the quorum cannot rely on it."
          runbook_url: docs/reference/alerts.md#zookeepervoterimpaired

  - name: zookeeper-data
    rules:
      - alert: ZooKeeperDataDiffer
        expr: |
          increase(digest_mismatches_count{job="zookeeper"}[1h]) > 0
            or increase(digest_mismatches_count_total{job="zookeeper"}[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: The data on {{ $labels.instance }} does not match the digest in the transaction log.
          runbook_url: docs/reference/alerts.md#zookeeperdatadiffer

      - alert: ZooKeeperSequenceRunningOut
        expr: min without (instance) (sequence_numbers_left{job="zookeeper"})
        labels: {severity: warning}
        annotations:
          summary: The parent {{ $labels.path }} has {{ $value | printf "%.0f" }} sequence numbers left.
          runbook_url: docs/reference/alerts.md#zookeepersequencerunningout

      - alert: ZooKeeperUnrecoverableError
        expr: |
          increase(unrecoverable_error_count{job="zookeeper"}[15m]) > 0
            or increase(unrecoverable_error_count_total{job="zookeeper"}[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} encountered an unrecoverable error."
          runbook_url: docs/reference/alerts.md#zookeeperunrecoverableerror

      - alert: ZooKeeperCapacityAlarm
        expr: max by (job, cluster, resource) (max_over_time(capacity_alarm{job="zookeeper"}[1m])) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The ensemble refuses writes because its {{ $labels.resource }} is full."
          runbook_url: docs/reference/alerts.md#zookeepercapacityalarm

      - alert: ZooKeeperMemoryNearlyFull
        expr: tree_memory_bytes{job="zookeeper"} / tree_memory_limit_bytes{job="zookeeper"} >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The tree on {{ $labels.instance }} uses {{ $value | humanizePercentage }} of maxTreeBytes."
          runbook_url: docs/reference/alerts.md#zookeepermemorynearlyfull

      # The server's level scales with the volume and the tree. The fixed threshold is for releases without it.
      - alert: ZooKeeperDiskNearlyFull
        expr: |
          (disk_free_bytes{job="zookeeper"} and ignoring (dir, resource) capacity_level{job="zookeeper", resource="disk"} > 0)
            or (disk_free_bytes{job="zookeeper"} < 2e9 unless ignoring (dir, resource) capacity_level{job="zookeeper"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B free in its {{ $labels.dir }} directory."
          runbook_url: docs/reference/alerts.md#zookeeperdisknearlyfull

      - alert: ZooKeeperAuditLinesLost
        expr: increase(audit_lines_total{job="zookeeper", result="lost"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} failed to write {{ $value | printf \"%.0f\" }} audit log lines."
          runbook_url: docs/reference/alerts.md#zookeeperauditlineslost

      - alert: ZooKeeperBackupIsOld
        expr: min by (job, cluster) (backup_restorable_age_seconds{job="zookeeper"}) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The latest restore point of the backup is {{ if gt $value 1e9 }}unknown{{ else }}{{ $value | humanizeDuration }} old{{ end }}."
          runbook_url: docs/reference/alerts.md#zookeeperbackupisold

      - alert: ZooKeeperBackupHasGap
        expr: time() - max by (job, cluster) (backup_gap_end_timestamp_seconds{job="zookeeper"} > 0) < 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The backup has a gap that ended {{ $value | humanizeDuration }} ago."
          runbook_url: docs/reference/alerts.md#zookeeperbackuphasgap

      - alert: ZooKeeperTreeIsLarge
        expr: approximate_data_size{job="zookeeper"} > 1e9
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of data in memory."
          runbook_url: docs/reference/alerts.md#zookeepertreeislarge

      # Apache ZooKeeper reports only the sum of the quotas below each top-level node.
      - alert: ZooKeeperQuotaNearlyUsed
        expr: |
          label_replace(subtree_quota_used_ratio{job="zookeeper"} > 0.9, "key", "$1", "path", "/(.*)")
            or (
              quota_count_usage_per_namespace{job="zookeeper"} / (quota_count_limit_per_namespace{job="zookeeper"} > 0) > 0.9
                or quota_bytes_usage_per_namespace{job="zookeeper"} / (quota_bytes_limit_per_namespace{job="zookeeper"} > 0) > 0.9
            ) unless ignoring (key) subtree_quotas_unlisted{job="zookeeper"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ if $labels.key }}/{{ $labels.key }}{{ else }}An unlisted subtree{{ end }} uses {{ $value | humanizePercentage }} of its quota."
          runbook_url: docs/reference/alerts.md#zookeeperquotanearlyused

  - name: zookeeper-integrity
    rules:
      - alert: ZooKeeperSplitBrain
        expr: |
          count by (job, cluster) (
            leader_uptime{job="zookeeper"}
              # A standalone Zooid server has a data state, but no repair counter.
              or (data_state{job="zookeeper", state="intact"} unless ignoring (state) data_repairs_total{job="zookeeper"})
          ) > 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} servers accept writes independently, as leaders or standalone."
          runbook_url: docs/reference/alerts.md#zookeepersplitbrain

      - alert: ZooKeeperWaitingForMember
        expr: |
          max by (job, cluster, member) (waiting_for_member{job="zookeeper"})
            unless on (job, cluster) leader_uptime{job="zookeeper"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The ensemble waits for member {{ $labels.member }}, which may have the only copy of acknowledged writes."
          runbook_url: docs/reference/alerts.md#zookeeperwaitingformember

      - alert: ZooKeeperMemberRecovering
        expr: data_recovery{job="zookeeper"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has been recovering for five minutes ({{ $labels.cause }})."
          runbook_url: docs/reference/alerts.md#zookeepermemberrecovering

      - alert: ZooKeeperForeignMember
        expr: data_state{job="zookeeper", state="foreign"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The data on {{ $labels.instance }} belongs to another history. It stays out of the quorum."
          runbook_url: docs/reference/alerts.md#zookeeperforeignmember

      - alert: ZooKeeperDataDisputed
        expr: data_state{job="zookeeper", state="disputed"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The data on {{ $labels.instance }} differs from another member's, and no majority shows which is right."
          runbook_url: docs/reference/alerts.md#zookeeperdatadisputed

      - alert: ZooKeeperAccessRulesDiffer
        # The last term finds members that ignore the policy, such as Apache ZooKeeper.
        expr: |
          max by (job, cluster) (access_rules_fingerprint{job="zookeeper"}) != min by (job, cluster) (access_rules_fingerprint{job="zookeeper"})
          or max by (job, cluster) (policy_fault{job="zookeeper"}) == 1
          or (max by (job, cluster) (policy_has_access_rules{job="zookeeper"}) == 1
            and count by (job, cluster) (znode_count{job="zookeeper"} unless on (instance) policy_fault{job="zookeeper"}))
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A member may admit or refuse other clients than the rest of the ensemble."
          runbook_url: docs/reference/alerts.md#zookeeperaccessrulesdiffer

      - alert: ZooKeeperWritesPossiblyLost
        expr: max by (job, cluster, after_zxid) (writes_possibly_lost{job="zookeeper"})
        labels: {severity: critical}
        annotations:
          summary: "Acknowledged writes after zxid {{ $labels.after_zxid }} may have been lost."
          runbook_url: docs/reference/alerts.md#zookeeperwritespossiblylost

      - alert: ZooKeeperDataPreserved
        expr: |
          preserved_data_bytes{job="zookeeper", reason!="uncommitted"}
            unless last_over_time(preserved_data_bytes{job="zookeeper"}[1d] offset 1h)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has set data aside in {{ $labels.copy }}."
          runbook_url: docs/reference/alerts.md#zookeeperdatapreserved

      - alert: ZooKeeperFilesRepaired
        expr: increase(scrub_repairs_total{job="zookeeper"}[1h]) > 0 or scrub_repair_pending{job="zookeeper"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found snapshots or logs missing or damaged while it was running."
          runbook_url: docs/reference/alerts.md#zookeeperfilesrepaired

  - name: zookeeper-speed
    rules:
      - alert: ZooKeeperSlowDisk
        expr: |
          rate(fsynctime_sum{job="zookeeper"}[5m]) / rate(fsynctime_count{job="zookeeper"}[5m]) > 50
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Mean transaction log fsync time on {{ $labels.instance }} is {{ $value | printf "%.0f" }} ms.
          runbook_url: docs/reference/alerts.md#zookeeperslowdisk

      - alert: ZooKeeperSlowWrites
        expr: |
          rate(updatelatency_sum{job="zookeeper"}[5m]) / rate(updatelatency_count{job="zookeeper"}[5m]) > 100
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Mean write latency on {{ $labels.instance }} is {{ $value | printf "%.0f" }} ms.
          runbook_url: docs/reference/alerts.md#zookeeperslowwrites

      - alert: ZooKeeperSlowReads
        expr: |
          rate(readlatency_sum{job="zookeeper"}[5m]) / rate(readlatency_count{job="zookeeper"}[5m]) > 50
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Mean read latency on {{ $labels.instance }} is {{ $value | printf "%.0f" }} ms.
          runbook_url: docs/reference/alerts.md#zookeeperslowreads

      - alert: ZooKeeperRequestsPileUp
        expr: min_over_time(outstanding_requests{job="zookeeper"}[5m]) > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: At least {{ $value }} requests have been outstanding on {{ $labels.instance }} for five minutes.
          runbook_url: docs/reference/alerts.md#zookeeperrequestspileup

  - name: zookeeper-clients
    rules:
      - alert: ZooKeeperSessionsExpire
        expr: |
          (increase(stale_sessions_expired{job="zookeeper"}[5m]) or increase(stale_sessions_expired_total{job="zookeeper"}[5m]))
            > on (job, instance, cluster) (10 + global_sessions{job="zookeeper"} / 10)
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | printf \"%.0f\" }} sessions expired within five minutes."
          runbook_url: docs/reference/alerts.md#zookeepersessionsexpire

      - alert: ZooKeeperConnectionsRefused
        expr: |
          increase(connection_rejected{job="zookeeper"}[5m]) > 0
            or increase(connection_rejected_total{job="zookeeper"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting connections because a connection limit is reached."
          runbook_url: docs/reference/alerts.md#zookeeperconnectionsrefused

      - alert: ZooKeeperFilesRunOut
        expr: open_file_descriptor_count{job="zookeeper"} / max_file_descriptor_count{job="zookeeper"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its file descriptor limit."
          runbook_url: docs/reference/alerts.md#zookeeperfilesrunout

      - alert: ZooKeeperClientLimitNearlyReached
        expr: client_limit_demand{job="zookeeper"} / client_limit{job="zookeeper"} >= 0.8
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clients of {{ $labels.instance }} need {{ $value | humanizePercentage }} of {{ $labels.setting }}."
          runbook_url: docs/reference/alerts.md#zookeeperclientlimitnearlyreached

  # These rules use the metrics of `zooid link run --listen` and `zooid-kafka`, under any job name.
  - name: zookeeper-links
    rules:
      - alert: ZooKeeperLinkStopped
        expr: |
          max by (link) (max_over_time(link_works[1d])) == 1 unless max by (link) (link_works) == 1
            or count by (link) (count_over_time(link_lag_seconds[1d])) unless count by (link) (link_lag_seconds)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Link {{ $labels.link }} has no active instance. Its target receives no changes.
          runbook_url: docs/reference/alerts.md#zookeeperlinkstopped

      - alert: ZooKeeperLinkLags
        expr: |
          max by (link) (link_lag_seconds unless on (job, instance, link) link_works == 0) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The target of the link {{ $labels.link }} is {{ $value | humanizeDuration }} behind.
          runbook_url: docs/reference/alerts.md#zookeeperlinklags

      - alert: ZooKeeperLinkConflicts
        expr: sum by (link, kind) (increase(link_conflicts_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Link {{ $labels.link }} conflicts with another writer on its target ({{ $labels.kind }})."
          runbook_url: docs/reference/alerts.md#zookeeperlinkconflicts

  # These rules use the metrics of `zooid dns --metrics`, under any job name.
  - name: zookeeper-dns
    rules:
      - alert: ZooKeeperDnsFails
        expr: max by (zone) (max_over_time(dns_works[1d])) >= 0 unless max by (zone) (dns_works) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No zooid dns instance is serving {{ $labels.zone }}. Service lookups fail.
          runbook_url: docs/reference/alerts.md#zookeeperdnsfails

      - alert: ZooKeeperDnsStale
        expr: dns_stale_seconds > 0 or dns_works == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot read the services of {{ $labels.zone }}."
          runbook_url: docs/reference/alerts.md#zookeeperdnsstale
