# Tests for alerts.yml: `promtool test rules alerts.test.yml`. Each alert must fire for the unhealthy series only, and
# not before its `for` duration.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:

  - name: ZooKeeperWithoutLeader
    interval: 1m
    input_series:
      - {series: 'up{job="zookeeper", instance="zk1", cluster="bad"}', values: '1x20'}
      - {series: 'up{job="zookeeper", instance="zk2", cluster="bad"}', values: '1x20'}
      - {series: 'leader_uptime{job="zookeeper", instance="zk1", cluster="bad"}', values: '1x5 _x15'}
      - {series: 'up{job="zookeeper", instance="zk3", cluster="good"}', values: '1x20'}
      - {series: 'up{job="zookeeper", instance="zk4", cluster="good"}', values: '0x20'}
      - {series: 'leader_uptime{job="zookeeper", instance="zk3", cluster="good"}', values: '1x20'}
      - {series: 'up{job="zookeeper", instance="lone", cluster="lone"}', values: '1x20'}
    alert_rule_test:
      - {alertname: ZooKeeperWithoutLeader, eval_time: 8m, exp_alerts: []}
      - alertname: ZooKeeperWithoutLeader
        eval_time: 20m
        exp_alerts:
          - exp_labels: {cluster: bad, job: zookeeper, severity: critical}
            exp_annotations:
              summary: "The ensemble has no leader. All writes fail."
              runbook_url: docs/reference/alerts.md#zookeeperwithoutleader

  - name: ZooKeeperNextLossStopsWrites
    interval: 1m
    input_series:
      - {series: 'synced_followers{job="zookeeper", instance="zk3"}', values: '2x5 1x15'}
      - {series: 'quorum_size{job="zookeeper", instance="zk3"}', values: '3x20'}
      - {series: 'synced_followers{job="zookeeper", instance="five"}', values: '3x20'}
      - {series: 'quorum_size{job="zookeeper", instance="five"}', values: '5x20'}
      - {series: 'synced_followers{job="zookeeper", instance="pair"}', values: '1x20'}
      - {series: 'quorum_size{job="zookeeper", instance="pair"}', values: '2x20'}
    alert_rule_test:
      - {alertname: ZooKeeperNextLossStopsWrites, eval_time: 5m, exp_alerts: []}
      - alertname: ZooKeeperNextLossStopsWrites
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk3, job: zookeeper, severity: critical}
            exp_annotations:
              summary: "The leader zk3 has too few synced followers (1). One more failure loses quorum."
              runbook_url: docs/reference/alerts.md#zookeepernextlossstopswrites

  - name: ZooKeeperVoterImpaired
    interval: 1m
    input_series:
      - {series: 'voter_impaired{job="zookeeper", instance="zk3", member="3", fault="stalled"}', values: '_x5 1x15'}
    alert_rule_test:
      - {alertname: ZooKeeperVoterImpaired, eval_time: 6m, exp_alerts: []}
      - alertname: ZooKeeperVoterImpaired
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: zookeeper, member: "3", fault: stalled, severity: warning}
            exp_annotations:
              summary: "Member 3 is stalled, so the quorum cannot rely on it."
              runbook_url: docs/reference/alerts.md#zookeepervoterimpaired

  - name: ZooKeeperMemberDown
    interval: 1m
    input_series:
      - {series: 'up{job="zookeeper", instance="zk1"}', values: '1x5 0x15'}
      - {series: 'up{job="zookeeper", instance="zk2"}', values: '1x20'}
    alert_rule_test:
      - {alertname: ZooKeeperMemberDown, eval_time: 6m, exp_alerts: []}
      - alertname: ZooKeeperMemberDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk1, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "zk1 is unreachable."
              runbook_url: docs/reference/alerts.md#zookeepermemberdown

  - name: ZooKeeperMemberNotServing
    interval: 1m
    input_series:
      - {series: 'up{job="zookeeper", instance="zk1"}', values: '1x20'}
      - {series: 'uptime{job="zookeeper", instance="zk1"}', values: '1x5 _x15'}
      - {series: 'up{job="zookeeper", instance="zk2"}', values: '1x20'}
      - {series: 'uptime{job="zookeeper", instance="zk2"}', values: '1x20'}
      - {series: 'up{job="zookeeper", instance="zk3"}', values: '0x20'}
    alert_rule_test:
      - {alertname: ZooKeeperMemberNotServing, eval_time: 5m, exp_alerts: []}
      - alertname: ZooKeeperMemberNotServing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk1, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "zk1 is running, but has no leader and is not serving clients."
              runbook_url: docs/reference/alerts.md#zookeepermembernotserving

  - name: ZooKeeperElectsOften
    interval: 1m
    input_series:
      - {series: 'looking_count{job="zookeeper", instance="zk1"}', values: '1+0x10 2+1x20'}
      - {series: 'looking_count_total{job="zookeeper", instance="new"}', values: '1+0x10 2+1x20'}
      - {series: 'looking_count{job="zookeeper", instance="zk2"}', values: '1x10 2x20'}
    alert_rule_test:
      - {alertname: ZooKeeperElectsOften, eval_time: 10m, exp_alerts: []}
      - alertname: ZooKeeperElectsOften
        eval_time: 30m
        exp_alerts:
          - exp_labels: {instance: new, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "new lost its leader 20 times in 30 minutes."
              runbook_url: docs/reference/alerts.md#zookeeperelectsoften
          - exp_labels: {instance: zk1, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "zk1 lost its leader 20 times in 30 minutes."
              runbook_url: docs/reference/alerts.md#zookeeperelectsoften

  - name: ZooKeeperMemberBehind
    interval: 1m
    input_series:
      - {series: 'learner_handler_qp_time_ms_sum{job="zookeeper", instance="zk3", key="1"}', values: '0+120000x30'}
      - {series: 'learner_handler_qp_time_ms_count{job="zookeeper", instance="zk3", key="1"}', values: '0+60x30'}
      - {series: 'learner_handler_qp_time_ms_sum{job="zookeeper", instance="zk3", key="2"}', values: '0+300x30'}
      - {series: 'learner_handler_qp_time_ms_count{job="zookeeper", instance="zk3", key="2"}', values: '0+60x30'}
    alert_rule_test:
      - {alertname: ZooKeeperMemberBehind, eval_time: 5m, exp_alerts: []}
      - alertname: ZooKeeperMemberBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk3, job: zookeeper, key: 1, severity: warning}
            exp_annotations:
              summary: "Member 1 is 2000 ms behind the leader zk3."
              runbook_url: docs/reference/alerts.md#zookeepermemberbehind

  - name: ZooKeeperCertificateEnds
    interval: 1m
    input_series:
      - {series: 'certificate_days_left{job="zookeeper", instance="zk1", key="clients"}', values: '13x90'}
      - {series: 'certificate_renewal_overdue{job="zookeeper", instance="zk1", key="clients"}', values: '1x90'}
      - {series: 'certificate_days_left{job="zookeeper", instance="zk1", key="members"}', values: '30x90'}
      - {series: 'certificate_renewal_overdue{job="zookeeper", instance="zk1", key="members"}', values: '0x90'}
      - {series: 'certificate_days_left{job="zookeeper", instance="zk2", key="clients"}', values: '0x90'}
      - {series: 'certificate_renewal_overdue{job="zookeeper", instance="zk2", key="clients"}', values: '0x90'}
      - {series: 'certificate_days_left{job="zookeeper", instance="zk2", key="members"}', values: '0x90'}
      - {series: 'certificate_renewal_overdue{job="zookeeper", instance="zk2", key="members"}', values: '1x90'}
    alert_rule_test:
      - {alertname: ZooKeeperCertificateEnds, eval_time: 30m, exp_alerts: []}
      - alertname: ZooKeeperCertificateEnds
        eval_time: 1h30m
        exp_alerts:
          - exp_labels: {instance: zk1, job: zookeeper, key: clients, severity: warning}
            exp_annotations:
              summary: "A certificate of zk1 (clients) expires in 13 days."
              runbook_url: docs/reference/alerts.md#zookeepercertificateends
          - exp_labels: {instance: zk2, job: zookeeper, key: members, severity: warning}
            exp_annotations:
              summary: "A certificate of zk2 (members) expires within a day."
              runbook_url: docs/reference/alerts.md#zookeepercertificateends

  - name: ZooKeeperDataDiffer
    interval: 1m
    input_series:
      - {series: 'digest_mismatches_count{job="zookeeper", instance="zk1"}', values: '0x10 1x20'}
      - {series: 'digest_mismatches_count_total{job="zookeeper", instance="new"}', values: '0x10 1x20'}
      - {series: 'digest_mismatches_count{job="zookeeper", instance="zk2"}', values: '0x30'}
    alert_rule_test:
      - {alertname: ZooKeeperDataDiffer, eval_time: 10m, exp_alerts: []}
      - alertname: ZooKeeperDataDiffer
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: new, job: zookeeper, severity: critical}
            exp_annotations:
              summary: "The data on new does not match the digest in the transaction log."
              runbook_url: docs/reference/alerts.md#zookeeperdatadiffer
          - exp_labels: {instance: zk1, job: zookeeper, severity: critical}
            exp_annotations:
              summary: "The data on zk1 does not match the digest in the transaction log."
              runbook_url: docs/reference/alerts.md#zookeeperdatadiffer

  - name: ZooKeeperSequenceRunningOut
    interval: 1m
    input_series:
      - {series: 'sequence_numbers_left{job="zookeeper", instance="zk1", path="/locks"}', values: '_x10 500x20'}
      - {series: 'sequence_numbers_left{job="zookeeper", instance="zk2", path="/locks"}', values: '_x10 400x20'}
    alert_rule_test:
      - {alertname: ZooKeeperSequenceRunningOut, eval_time: 5m, exp_alerts: []}
      - alertname: ZooKeeperSequenceRunningOut
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: zookeeper, path: /locks, severity: warning}
            exp_annotations:
              summary: "The parent /locks has 400 sequence numbers left."
              runbook_url: docs/reference/alerts.md#zookeepersequencerunningout

  - name: ZooKeeperUnrecoverableError
    interval: 1m
    input_series:
      - {series: 'unrecoverable_error_count{job="zookeeper", instance="zk1"}', values: '0x10 1x20'}
      - {series: 'unrecoverable_error_count_total{job="zookeeper", instance="new"}', values: '0x10 1x20'}
      - {series: 'unrecoverable_error_count{job="zookeeper", instance="zk2"}', values: '0x30'}
    alert_rule_test:
      - {alertname: ZooKeeperUnrecoverableError, eval_time: 10m, exp_alerts: []}
      - alertname: ZooKeeperUnrecoverableError
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: new, job: zookeeper, severity: critical}
            exp_annotations:
              summary: "new encountered an unrecoverable error."
              runbook_url: docs/reference/alerts.md#zookeeperunrecoverableerror
          - exp_labels: {instance: zk1, job: zookeeper, severity: critical}
            exp_annotations:
              summary: "zk1 encountered an unrecoverable error."
              runbook_url: docs/reference/alerts.md#zookeeperunrecoverableerror

  - name: ZooKeeperCapacityAlarm
    interval: 30s
    input_series:
      - {series: 'capacity_alarm{job="zookeeper", instance="zk1", resource="memory"}', values: '0x10 1x10 0x10'}
      - {series: 'capacity_alarm{job="zookeeper", instance="zk2", resource="memory"}', values: '0x10 1x10 0x10'}
      - {series: 'capacity_alarm{job="zookeeper", instance="zk1", resource="disk"}', values: '0x32'}
    alert_rule_test:
      - {alertname: ZooKeeperCapacityAlarm, eval_time: 4m, exp_alerts: []}
      - alertname: ZooKeeperCapacityAlarm
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: zookeeper, resource: memory, severity: critical}
            exp_annotations:
              summary: "The ensemble refuses writes because its memory is full."
              runbook_url: docs/reference/alerts.md#zookeepercapacityalarm
      - {alertname: ZooKeeperCapacityAlarm, eval_time: 14m, exp_alerts: []}

  - name: ZooKeeperMemoryNearlyFull
    interval: 1m
    input_series:
      - {series: 'tree_memory_bytes{job="zookeeper", instance="zk1"}', values: '9e8x20'}
      - {series: 'tree_memory_limit_bytes{job="zookeeper", instance="zk1"}', values: '1e9x20'}
      - {series: 'tree_memory_bytes{job="zookeeper", instance="zk2"}', values: '9e8x20'}
      - {series: 'tree_memory_limit_bytes{job="zookeeper", instance="zk2"}', values: '2e9x20'}
    alert_rule_test:
      - {alertname: ZooKeeperMemoryNearlyFull, eval_time: 3m, exp_alerts: []}
      - alertname: ZooKeeperMemoryNearlyFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk1, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "The tree on zk1 uses 90% of maxTreeBytes."
              runbook_url: docs/reference/alerts.md#zookeepermemorynearlyfull

  - name: ZooKeeperDiskNearlyFull
    interval: 1m
    input_series:
      - {series: 'disk_free_bytes{job="zookeeper", instance="zk1", dir="log"}', values: '1e9x20'}
      - {series: 'disk_free_bytes{job="zookeeper", instance="zk1", dir="data"}', values: '9e9x20'}
      - {series: 'disk_free_bytes{job="zookeeper", instance="small", dir="data"}', values: '1.5e9x20'}
      - {series: 'capacity_level{job="zookeeper", instance="small", resource="disk"}', values: '0x20'}
      - {series: 'disk_free_bytes{job="zookeeper", instance="large", dir="data"}', values: '4294967296x20'}
      - {series: 'capacity_level{job="zookeeper", instance="large", resource="disk"}', values: '1x20'}
    alert_rule_test:
      - {alertname: ZooKeeperDiskNearlyFull, eval_time: 3m, exp_alerts: []}
      - alertname: ZooKeeperDiskNearlyFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: {dir: log, instance: zk1, job: zookeeper, severity: critical}
            exp_annotations:
              summary: "zk1 has 953.7MiB free in its log directory."
              runbook_url: docs/reference/alerts.md#zookeeperdisknearlyfull
          - exp_labels: {dir: data, instance: large, job: zookeeper, severity: critical}
            exp_annotations:
              summary: "large has 4GiB free in its data directory."
              runbook_url: docs/reference/alerts.md#zookeeperdisknearlyfull

  - name: ZooKeeperAuditLinesLost
    interval: 1m
    input_series:
      - {series: 'audit_lines_total{job="zookeeper", instance="zk1", result="lost"}', values: '0x10 7x20'}
      - {series: 'audit_lines_total{job="zookeeper", instance="zk1", result="written"}', values: '0+50x30'}
      - {series: 'audit_lines_total{job="zookeeper", instance="zk2", result="lost"}', values: '7x30'}
    alert_rule_test:
      - {alertname: ZooKeeperAuditLinesLost, eval_time: 10m, exp_alerts: []}
      - alertname: ZooKeeperAuditLinesLost
        eval_time: 15m
        exp_alerts:
          - exp_labels: {instance: zk1, job: zookeeper, result: lost, severity: warning}
            exp_annotations:
              summary: "zk1 failed to write 7 audit log lines."
              runbook_url: docs/reference/alerts.md#zookeeperauditlineslost

  - name: ZooKeeperBackupIsOld
    interval: 1m
    input_series:
      # A member that does not reach the storage matters only when no other one does.
      - {series: 'backup_restorable_age_seconds{job="zookeeper", instance="zk1"}', values: '60+60x30'}
      - {series: 'backup_restorable_age_seconds{job="zookeeper", instance="zk2"}', values: '3x10 60+60x20'}
    alert_rule_test:
      - {alertname: ZooKeeperBackupIsOld, eval_time: 15m, exp_alerts: []}
      - alertname: ZooKeeperBackupIsOld
        eval_time: 25m
        exp_alerts:
          - exp_labels: {job: zookeeper, severity: warning}
            exp_annotations:
              summary: "The latest restore point of the backup is 15m 0s old."
              runbook_url: docs/reference/alerts.md#zookeeperbackupisold

  - name: ZooKeeperBackupHasGap
    interval: 1m
    input_series:
      - {series: 'backup_gap_end_timestamp_seconds{job="zookeeper", instance="zk1"}', values: '0x10 600x70'}
      - {series: 'backup_gap_end_timestamp_seconds{job="zookeeper", instance="zk2"}', values: '0x80'}
    alert_rule_test:
      - {alertname: ZooKeeperBackupHasGap, eval_time: 10m, exp_alerts: []}
      - {alertname: ZooKeeperBackupHasGap, eval_time: 75m, exp_alerts: []}
      - alertname: ZooKeeperBackupHasGap
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: zookeeper, severity: warning}
            exp_annotations:
              summary: "The backup has a gap that ended 10m 0s ago."
              runbook_url: docs/reference/alerts.md#zookeeperbackuphasgap

  - name: ZooKeeperTreeIsLarge
    interval: 1m
    input_series:
      - {series: 'approximate_data_size{job="zookeeper", instance="zk1"}', values: '2e9x60'}
      - {series: 'approximate_data_size{job="zookeeper", instance="zk2"}', values: '9e8x60'}
    alert_rule_test:
      - {alertname: ZooKeeperTreeIsLarge, eval_time: 20m, exp_alerts: []}
      - alertname: ZooKeeperTreeIsLarge
        eval_time: 1h
        exp_alerts:
          - exp_labels: {instance: zk1, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "zk1 has 1.863GiB of data in memory."
              runbook_url: docs/reference/alerts.md#zookeepertreeislarge

  - name: ZooKeeperQuotaNearlyUsed
    interval: 1m
    input_series:
      - {series: 'quota_count_usage_per_namespace{job="zookeeper", instance="zk1", key="app"}', values: '95x30'}
      - {series: 'quota_count_limit_per_namespace{job="zookeeper", instance="zk1", key="app"}', values: '100x30'}
      - {series: 'quota_bytes_usage_per_namespace{job="zookeeper", instance="zk1", key="large"}', values: '99x30'}
      - {series: 'quota_bytes_limit_per_namespace{job="zookeeper", instance="zk1", key="large"}', values: '100x30'}
      - {series: 'quota_count_usage_per_namespace{job="zookeeper", instance="zk1", key="small"}', values: '50x30'}
      - {series: 'quota_count_limit_per_namespace{job="zookeeper", instance="zk1", key="small"}', values: '100x30'}
      - {series: 'quota_count_usage_per_namespace{job="zookeeper", instance="zk1", key="free"}', values: '50x30'}
      - {series: 'quota_count_limit_per_namespace{job="zookeeper", instance="zk1", key="free"}', values: '0x30'}
      - {series: 'subtree_quota_used_ratio{job="zookeeper", instance="zk2", path="/apps/a"}', values: '1x30'}
      - {series: 'subtree_quota_used_ratio{job="zookeeper", instance="zk2", path="/apps/b"}', values: '0.1x30'}
      - {series: 'subtree_quota_used_ratio{job="zookeeper", instance="zk2"}', values: '0.92x30'}
      - {series: 'subtree_quotas_unlisted{job="zookeeper", instance="zk2"}', values: '1x30'}
      - {series: 'quota_count_usage_per_namespace{job="zookeeper", instance="zk2", key="apps"}', values: '95x30'}
      - {series: 'quota_count_limit_per_namespace{job="zookeeper", instance="zk2", key="apps"}', values: '100x30'}
    alert_rule_test:
      - {alertname: ZooKeeperQuotaNearlyUsed, eval_time: 5m, exp_alerts: []}
      - alertname: ZooKeeperQuotaNearlyUsed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk1, job: zookeeper, key: app, severity: warning}
            exp_annotations:
              summary: "/app uses 95% of its quota."
              runbook_url: docs/reference/alerts.md#zookeeperquotanearlyused
          - exp_labels: {instance: zk1, job: zookeeper, key: large, severity: warning}
            exp_annotations:
              summary: "/large uses 99% of its quota."
              runbook_url: docs/reference/alerts.md#zookeeperquotanearlyused
          - exp_labels: {instance: zk2, job: zookeeper, key: apps/a, path: /apps/a, severity: warning}
            exp_annotations:
              summary: "/apps/a uses 100% of its quota."
              runbook_url: docs/reference/alerts.md#zookeeperquotanearlyused
          - exp_labels: {instance: zk2, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "An unlisted subtree uses 92% of its quota."
              runbook_url: docs/reference/alerts.md#zookeeperquotanearlyused

  - name: ZooKeeperSlowDisk
    interval: 1m
    input_series:
      - {series: 'fsynctime_sum{job="zookeeper", instance="zk1"}', values: '0+6000x30'}
      - {series: 'fsynctime_count{job="zookeeper", instance="zk1"}', values: '0+60x30'}
      - {series: 'fsynctime_sum{job="zookeeper", instance="zk2"}', values: '0+120x30'}
      - {series: 'fsynctime_count{job="zookeeper", instance="zk2"}', values: '0+60x30'}
      - {series: 'fsynctime_sum{job="zookeeper", instance="idle"}', values: '0x30'}
      - {series: 'fsynctime_count{job="zookeeper", instance="idle"}', values: '0x30'}
    alert_rule_test:
      - {alertname: ZooKeeperSlowDisk, eval_time: 5m, exp_alerts: []}
      - alertname: ZooKeeperSlowDisk
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk1, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "Mean transaction log fsync time on zk1 is 100 ms."
              runbook_url: docs/reference/alerts.md#zookeeperslowdisk

  - name: ZooKeeperSlowWrites
    interval: 1m
    input_series:
      - {series: 'updatelatency_sum{job="zookeeper", instance="zk1"}', values: '0+12000x30'}
      - {series: 'updatelatency_count{job="zookeeper", instance="zk1"}', values: '0+60x30'}
      - {series: 'updatelatency_sum{job="zookeeper", instance="zk2"}', values: '0+600x30'}
      - {series: 'updatelatency_count{job="zookeeper", instance="zk2"}', values: '0+60x30'}
    alert_rule_test:
      - {alertname: ZooKeeperSlowWrites, eval_time: 5m, exp_alerts: []}
      - alertname: ZooKeeperSlowWrites
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk1, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "Mean write latency on zk1 is 200 ms."
              runbook_url: docs/reference/alerts.md#zookeeperslowwrites

  - name: ZooKeeperSlowReads
    interval: 1m
    input_series:
      - {series: 'readlatency_sum{job="zookeeper", instance="zk1"}', values: '0+6000x30'}
      - {series: 'readlatency_count{job="zookeeper", instance="zk1"}', values: '0+60x30'}
      - {series: 'readlatency_sum{job="zookeeper", instance="zk2"}', values: '0+60x30'}
      - {series: 'readlatency_count{job="zookeeper", instance="zk2"}', values: '0+60x30'}
    alert_rule_test:
      - {alertname: ZooKeeperSlowReads, eval_time: 5m, exp_alerts: []}
      - alertname: ZooKeeperSlowReads
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk1, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "Mean read latency on zk1 is 100 ms."
              runbook_url: docs/reference/alerts.md#zookeeperslowreads

  - name: ZooKeeperRequestsPileUp
    interval: 1m
    input_series:
      - {series: 'outstanding_requests{job="zookeeper", instance="zk1"}', values: '0x5 150x25'}
      - {series: 'outstanding_requests{job="zookeeper", instance="zk2"}', values: '150 0 150 0 150 0 150 0 150 0 150 0 150 0 150 0 150 0 150 0 150'}
    alert_rule_test:
      - {alertname: ZooKeeperRequestsPileUp, eval_time: 10m, exp_alerts: []}
      - alertname: ZooKeeperRequestsPileUp
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk1, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "At least 150 requests have been outstanding on zk1 for five minutes."
              runbook_url: docs/reference/alerts.md#zookeeperrequestspileup

  - name: ZooKeeperSessionsExpire
    interval: 1m
    input_series:
      - {series: 'stale_sessions_expired{job="zookeeper", instance="zk1"}', values: '0x10 50x10'}
      - {series: 'global_sessions{job="zookeeper", instance="zk1"}', values: '100x20'}
      - {series: 'stale_sessions_expired{job="zookeeper", instance="zk2"}', values: '0x10 50x10'}
      - {series: 'global_sessions{job="zookeeper", instance="zk2"}', values: '1000x20'}
      - {series: 'stale_sessions_expired_total{job="zookeeper", instance="new"}', values: '0x10 50x10'}
      - {series: 'global_sessions{job="zookeeper", instance="new"}', values: '100x20'}
    alert_rule_test:
      - {alertname: ZooKeeperSessionsExpire, eval_time: 10m, exp_alerts: []}
      - alertname: ZooKeeperSessionsExpire
        eval_time: 13m
        exp_alerts:
          - exp_labels: {instance: new, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "50 sessions expired within five minutes."
              runbook_url: docs/reference/alerts.md#zookeepersessionsexpire
          - exp_labels: {instance: zk1, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "50 sessions expired within five minutes."
              runbook_url: docs/reference/alerts.md#zookeepersessionsexpire

  - name: ZooKeeperConnectionsRefused
    interval: 1m
    input_series:
      - {series: 'connection_rejected{job="zookeeper", instance="zk1"}', values: '0x5 0+3x25'}
      - {series: 'connection_rejected{job="zookeeper", instance="zk2"}', values: '0x5 3x25'}
      - {series: 'connection_rejected_total{job="zookeeper", instance="new"}', values: '0x5 0+3x25'}
    alert_rule_test:
      - {alertname: ZooKeeperConnectionsRefused, eval_time: 10m, exp_alerts: []}
      - alertname: ZooKeeperConnectionsRefused
        eval_time: 25m
        exp_alerts:
          - exp_labels: {instance: new, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "new is rejecting connections because a connection limit is reached."
              runbook_url: docs/reference/alerts.md#zookeeperconnectionsrefused
          - exp_labels: {instance: zk1, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "zk1 is rejecting connections because a connection limit is reached."
              runbook_url: docs/reference/alerts.md#zookeeperconnectionsrefused

  - name: ZooKeeperClientLimitNearlyReached
    interval: 1m
    input_series:
      - {series: 'client_limit_demand{job="zookeeper", instance="zk1", setting="watches.bytes"}', values: '900x20'}
      - {series: 'client_limit{job="zookeeper", instance="zk1", setting="watches.bytes"}', values: '1000x20'}
      - {series: 'client_limit_demand{job="zookeeper", instance="zk1", setting="maxIdentities"}', values: '200x20'}
      - {series: 'client_limit{job="zookeeper", instance="zk1", setting="maxIdentities"}', values: '256x20'}
    alert_rule_test:
      - {alertname: ZooKeeperClientLimitNearlyReached, eval_time: 1m, exp_alerts: []}
      - alertname: ZooKeeperClientLimitNearlyReached
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk1, job: zookeeper, setting: watches.bytes, severity: warning}
            exp_annotations:
              summary: "The clients of zk1 need 90% of watches.bytes."
              runbook_url: docs/reference/alerts.md#zookeeperclientlimitnearlyreached

  - name: ZooKeeperFilesRunOut
    interval: 1m
    input_series:
      - {series: 'open_file_descriptor_count{job="zookeeper", instance="zk1"}', values: '900x20'}
      - {series: 'max_file_descriptor_count{job="zookeeper", instance="zk1"}', values: '1000x20'}
      - {series: 'open_file_descriptor_count{job="zookeeper", instance="zk2"}', values: '900x20'}
      - {series: 'max_file_descriptor_count{job="zookeeper", instance="zk2"}', values: '65536x20'}
    alert_rule_test:
      - {alertname: ZooKeeperFilesRunOut, eval_time: 3m, exp_alerts: []}
      - alertname: ZooKeeperFilesRunOut
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk1, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "zk1 is using 90% of its file descriptor limit."
              runbook_url: docs/reference/alerts.md#zookeeperfilesrunout

  - name: ZooKeeperLinkStopped
    interval: 1m
    input_series:
      # The standby instance takes over.
      - {series: 'link_works{job="links", instance="one", link="berlin"}', values: '1x5 0x40'}
      - {series: 'link_works{job="links", instance="two", link="berlin"}', values: '0x5 1x40'}
      - {series: 'link_works{job="links", instance="one", link="oslo"}', values: '1x20 _x20'}
      - {series: 'link_works{job="links", instance="one", link="rome"}', values: '1x20 0x20'}
      # Kafka links export only this metric.
      - {series: 'link_lag_seconds{job="links", instance="one", link="topic"}', values: '0x20 _x20'}
    alert_rule_test:
      - {alertname: ZooKeeperLinkStopped, eval_time: 20m, exp_alerts: []}
      - alertname: ZooKeeperLinkStopped
        eval_time: 35m
        exp_alerts:
          - exp_labels: {link: oslo, severity: warning}
            exp_annotations:
              summary: "Link oslo has no active instance. Its target receives no changes."
              runbook_url: docs/reference/alerts.md#zookeeperlinkstopped
          - exp_labels: {link: rome, severity: warning}
            exp_annotations:
              summary: "Link rome has no active instance. Its target receives no changes."
              runbook_url: docs/reference/alerts.md#zookeeperlinkstopped
          - exp_labels: {link: topic, severity: warning}
            exp_annotations:
              summary: "Link topic has no active instance. Its target receives no changes."
              runbook_url: docs/reference/alerts.md#zookeeperlinkstopped

  - name: ZooKeeperLinkLags
    interval: 1m
    input_series:
      - {series: 'link_works{job="links", instance="one", link="berlin"}', values: '1x30'}
      - {series: 'link_lag_seconds{job="links", instance="one", link="berlin"}', values: '0x10 90x20'}
      # A standby instance reports a stale lag.
      - {series: 'link_works{job="links", instance="two", link="oslo"}', values: '0x30'}
      - {series: 'link_lag_seconds{job="links", instance="two", link="oslo"}', values: '90x30'}
    alert_rule_test:
      - {alertname: ZooKeeperLinkLags, eval_time: 12m, exp_alerts: []}
      - alertname: ZooKeeperLinkLags
        eval_time: 20m
        exp_alerts:
          - exp_labels: {link: berlin, severity: warning}
            exp_annotations:
              summary: "The target of the link berlin is 1m 30s behind."
              runbook_url: docs/reference/alerts.md#zookeeperlinklags

  - name: ZooKeeperLinkConflicts
    interval: 1m
    input_series:
      - {series: 'link_conflicts_total{job="links", instance="one", link="berlin", kind="exists"}', values: '0x20 3x20'}
      - {series: 'link_conflicts_total{job="links", instance="one", link="berlin", kind="missing"}', values: '7x40'}
    alert_rule_test:
      - {alertname: ZooKeeperLinkConflicts, eval_time: 20m, exp_alerts: []}
      - alertname: ZooKeeperLinkConflicts
        eval_time: 25m
        exp_alerts:
          - exp_labels: {link: berlin, kind: exists, severity: warning}
            exp_annotations:
              summary: "Link berlin conflicts with another writer on its target (exists)."
              runbook_url: docs/reference/alerts.md#zookeeperlinkconflicts

  - name: ZooKeeperDnsFails
    interval: 1m
    input_series:
      # The other instance answers.
      - {series: 'dns_works{job="dns", instance="one", zone="a.example"}', values: '1x5 0x40'}
      - {series: 'dns_works{job="dns", instance="two", zone="a.example"}', values: '1x45'}
      - {series: 'dns_works{job="dns", instance="one", zone="b.example"}', values: '1x20 0x20'}
      - {series: 'dns_works{job="dns", instance="one", zone="c.example"}', values: '1x20 _x20'}
    alert_rule_test:
      - {alertname: ZooKeeperDnsFails, eval_time: 20m, exp_alerts: []}
      - alertname: ZooKeeperDnsFails
        eval_time: 35m
        exp_alerts:
          - exp_labels: {zone: b.example, severity: critical}
            exp_annotations:
              summary: "No zooid dns instance is serving b.example. Service lookups fail."
              runbook_url: docs/reference/alerts.md#zookeeperdnsfails
          - exp_labels: {zone: c.example, severity: critical}
            exp_annotations:
              summary: "No zooid dns instance is serving c.example. Service lookups fail."
              runbook_url: docs/reference/alerts.md#zookeeperdnsfails

  - name: ZooKeeperDnsStale
    interval: 1m
    input_series:
      # An election, and later an outage.
      - {series: 'dns_stale_seconds{job="dns", instance="one", zone="a.example"}', values: '0x4 2 0x10 30+60x20'}
      - {series: 'dns_works{job="dns", instance="one", zone="a.example"}', values: '1x40'}
      # This instance started while the servers were unreachable.
      - {series: 'dns_stale_seconds{job="dns", instance="two", zone="a.example"}', values: '_x20 0x20'}
      - {series: 'dns_works{job="dns", instance="two", zone="a.example"}', values: '_x20 0x20'}
    alert_rule_test:
      - {alertname: ZooKeeperDnsStale, eval_time: 7m, exp_alerts: []}
      - alertname: ZooKeeperDnsStale
        eval_time: 25m
        exp_alerts:
          - exp_labels: {job: dns, instance: one, zone: a.example, severity: warning}
            exp_annotations:
              summary: "one cannot read the services of a.example."
              runbook_url: docs/reference/alerts.md#zookeeperdnsstale
          - exp_labels: {job: dns, instance: two, zone: a.example, severity: warning}
            exp_annotations:
              summary: "two cannot read the services of a.example."
              runbook_url: docs/reference/alerts.md#zookeeperdnsstale

  - name: ZooKeeperSplitBrain
    interval: 1m
    input_series:
      - {series: 'leader_uptime{job="zookeeper", instance="zk1", cluster="bad"}', values: '1x20'}
      - {series: 'leader_uptime{job="zookeeper", instance="zk2", cluster="bad"}', values: '_x5 1x15'}
      - {series: 'data_state{job="zookeeper", instance="zk3", cluster="bad", state="intact"}', values: '_x5 1x15'}
      - {series: 'leader_uptime{job="zookeeper", instance="zk4", cluster="good"}', values: '1x20'}
      - {series: 'data_state{job="zookeeper", instance="zk4", cluster="good", state="intact"}', values: '1x20'}
      - {series: 'data_repairs_total{job="zookeeper", instance="zk4", cluster="good"}', values: '0x20'}
      - {series: 'data_state{job="zookeeper", instance="zk5", cluster="lone", state="intact"}', values: '1x20'}
    alert_rule_test:
      - {alertname: ZooKeeperSplitBrain, eval_time: 6m, exp_alerts: []}
      - alertname: ZooKeeperSplitBrain
        eval_time: 20m
        exp_alerts:
          - exp_labels: {cluster: bad, job: zookeeper, severity: critical}
            exp_annotations:
              summary: "3 servers accept writes independently, as leaders or standalone."
              runbook_url: docs/reference/alerts.md#zookeepersplitbrain

  - name: ZooKeeperWaitingForMember
    interval: 1m
    input_series:
      - {series: 'waiting_for_member{job="zookeeper", instance="zk2", cluster="bad", member="1"}', values: '_x5 1x15'}
      - {series: 'waiting_for_member{job="zookeeper", instance="zk3", cluster="bad", member="1"}', values: '_x5 1x15'}
      - {series: 'waiting_for_member{job="zookeeper", instance="zk4", cluster="good", member="1"}', values: '1x20'}
      - {series: 'leader_uptime{job="zookeeper", instance="zk5", cluster="good"}', values: '1x20'}
    alert_rule_test:
      - {alertname: ZooKeeperWaitingForMember, eval_time: 5m, exp_alerts: []}
      - alertname: ZooKeeperWaitingForMember
        eval_time: 20m
        exp_alerts:
          - exp_labels: {cluster: bad, member: "1", job: zookeeper, severity: critical}
            exp_annotations:
              summary: "The ensemble waits for member 1, which may have the only copy of acknowledged writes."
              runbook_url: docs/reference/alerts.md#zookeeperwaitingformember

  - name: ZooKeeperMemberRecovering
    interval: 1m
    input_series:
      - {series: 'data_recovery{job="zookeeper", instance="zk1", cause="damaged"}', values: '_x5 1x15'}
      - {series: 'data_recovery{job="zookeeper", instance="zk2", cause="empty"}', values: '_x5 1x2 stale'}
    alert_rule_test:
      - {alertname: ZooKeeperMemberRecovering, eval_time: 7m, exp_alerts: []}
      - alertname: ZooKeeperMemberRecovering
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk1, cause: damaged, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "zk1 has been recovering for five minutes (damaged)."
              runbook_url: docs/reference/alerts.md#zookeepermemberrecovering

  - name: ZooKeeperForeignMember
    interval: 1m
    input_series:
      - {series: 'data_state{job="zookeeper", instance="zk1", state="foreign"}', values: '0x5 1x15'}
      - {series: 'data_state{job="zookeeper", instance="zk2", state="foreign"}', values: '0x20'}
      - {series: 'data_state{job="zookeeper", instance="zk2", state="founding"}', values: '1x20'}
    alert_rule_test:
      - {alertname: ZooKeeperForeignMember, eval_time: 6m, exp_alerts: []}
      - alertname: ZooKeeperForeignMember
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk1, state: foreign, job: zookeeper, severity: critical}
            exp_annotations:
              summary: "The data on zk1 belongs to another history. It stays out of the quorum."
              runbook_url: docs/reference/alerts.md#zookeeperforeignmember

  - name: ZooKeeperDataDisputed
    interval: 1m
    input_series:
      - {series: 'data_state{job="zookeeper", instance="zk1", state="disputed"}', values: '0x5 1x15'}
      - {series: 'data_state{job="zookeeper", instance="zk2", state="disputed"}', values: '0x20'}
    alert_rule_test:
      - {alertname: ZooKeeperDataDisputed, eval_time: 6m, exp_alerts: []}
      - alertname: ZooKeeperDataDisputed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk1, state: disputed, job: zookeeper, severity: critical}
            exp_annotations:
              summary: "The data on zk1 differs from another member's, and no majority shows which is right."
              runbook_url: docs/reference/alerts.md#zookeeperdatadisputed

  - name: ZooKeeperAccessRulesDiffer
    interval: 1m
    input_series:
      - {series: 'access_rules_fingerprint{job="zookeeper", cluster="a", instance="a1"}', values: '7x20'}
      - {series: 'access_rules_fingerprint{job="zookeeper", cluster="a", instance="a2"}', values: '7x5 8x15'}
      - {series: 'policy_fault{job="zookeeper", cluster="b", instance="b1"}', values: '0x5 1x15'}
      - {series: 'policy_fault{job="zookeeper", cluster="c", instance="c1"}', values: '0x20'}
      - {series: 'policy_has_access_rules{job="zookeeper", cluster="c", instance="c1"}', values: '1x20'}
      - {series: 'znode_count{job="zookeeper", cluster="c", instance="c1"}', values: '5x20'}
      - {series: 'znode_count{job="zookeeper", cluster="c", instance="c2"}', values: '_x6 5x15'}
    alert_rule_test:
      - {alertname: ZooKeeperAccessRulesDiffer, eval_time: 6m, exp_alerts: []}
      - alertname: ZooKeeperAccessRulesDiffer
        eval_time: 20m
        exp_alerts:
          - exp_labels: {cluster: a, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "A member may admit or refuse other clients than the rest of the ensemble."
              runbook_url: docs/reference/alerts.md#zookeeperaccessrulesdiffer
          - exp_labels: {cluster: b, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "A member may admit or refuse other clients than the rest of the ensemble."
              runbook_url: docs/reference/alerts.md#zookeeperaccessrulesdiffer
          - exp_labels: {cluster: c, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "A member may admit or refuse other clients than the rest of the ensemble."
              runbook_url: docs/reference/alerts.md#zookeeperaccessrulesdiffer

  - name: ZooKeeperWritesPossiblyLost
    interval: 1m
    input_series:
      - {series: 'writes_possibly_lost{job="zookeeper", instance="zk1", after_zxid="0x100000007"}', values: '_x5 1x15'}
      - {series: 'writes_possibly_lost{job="zookeeper", instance="zk2", after_zxid="0x100000007"}', values: '_x5 1x15'}
    alert_rule_test:
      - {alertname: ZooKeeperWritesPossiblyLost, eval_time: 4m, exp_alerts: []}
      - alertname: ZooKeeperWritesPossiblyLost
        eval_time: 20m
        exp_alerts:
          - exp_labels: {after_zxid: "0x100000007", job: zookeeper, severity: critical}
            exp_annotations:
              summary: "Acknowledged writes after zxid 0x100000007 may have been lost."
              runbook_url: docs/reference/alerts.md#zookeeperwritespossiblylost

  - name: ZooKeeperDataPreserved
    interval: 1m
    input_series:
      - {series: 'preserved_data_bytes{job="zookeeper", instance="zk1", copy="zooid-replaced.1", reason="replaced"}', values: '_x5 900x70'}
      - {series: 'preserved_data_bytes{job="zookeeper", instance="zk2", copy="zooid-uncommitted.1", reason="uncommitted"}', values: '900x20'}
    alert_rule_test:
      - {alertname: ZooKeeperDataPreserved, eval_time: 4m, exp_alerts: []}
      - {alertname: ZooKeeperDataPreserved, eval_time: 70m, exp_alerts: []}
      - alertname: ZooKeeperDataPreserved
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk1, copy: zooid-replaced.1, reason: replaced, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "zk1 has set data aside in zooid-replaced.1."
              runbook_url: docs/reference/alerts.md#zookeeperdatapreserved

  - name: ZooKeeperFilesRepaired
    interval: 1m
    input_series:
      - {series: 'scrub_repair_pending{job="zookeeper", instance="zk1"}', values: '0x5 1x1 0x14'}
      - {series: 'scrub_repairs_total{job="zookeeper", instance="zk1"}', values: '0x7 1x13'}
      - {series: 'scrub_repairs_total{job="zookeeper", instance="zk2"}', values: '1x20'}
      - {series: 'scrub_repair_pending{job="zookeeper", instance="zk2"}', values: '0x20'}
    alert_rule_test:
      - {alertname: ZooKeeperFilesRepaired, eval_time: 5m, exp_alerts: []}
      - alertname: ZooKeeperFilesRepaired
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: zk1, job: zookeeper, severity: warning}
            exp_annotations:
              summary: "zk1 found snapshots or logs missing or damaged while it was running."
              runbook_url: docs/reference/alerts.md#zookeeperfilesrepaired
