# For each alert, a test in which it fires. The first test checks that a healthy cluster triggers none of them.
# Run: promtool test rules alerts_test.yml
rule_files:
  - alerts.yml

evaluation_interval: 15s

tests:
  - name: a healthy cluster causes no alert
    interval: 15s
    input_series:
      - { series: 'up{job="quorate", instance="a"}', values: "1x300" }
      - { series: 'quorate_has_leader{job="quorate", instance="a"}', values: "1x300" }
      - { series: 'quorate_is_leader{job="quorate", instance="a"}', values: "1x300" }
      - { series: 'quorate_tolerated_failures{job="quorate", instance="a"}', values: "1x300" }
      - { series: 'quorate_voters{job="quorate", instance="a"}', values: "3x300" }
      - { series: 'quorate_leader_changes_total{job="quorate", instance="a"}', values: "1x100 2x200" }
      - { series: 'quorate_follower_lag_entries{job="quorate", instance="a", follower="2"}', values: "50x300" }
      - { series: 'quorate_fsync_duration_seconds_bucket{job="quorate", instance="a", le="0.016384"}', values: "0+10x300" }
      - { series: 'quorate_fsync_duration_seconds_bucket{job="quorate", instance="a", le="+Inf"}', values: "0+10x300" }
      - { series: 'quorate_request_duration_seconds_bucket{job="quorate", instance="a", kind="read", le="0.016384"}', values: "0+10x300" }
      - { series: 'quorate_request_duration_seconds_bucket{job="quorate", instance="a", kind="read", le="+Inf"}', values: "0+10x300" }
      - { series: 'quorate_rejections_total{job="quorate", instance="a", reason="try_again"}', values: "3x300" }
      - { series: 'quorate_data_unusable{job="quorate", instance="a", reason="failed"}', values: "0x300" }
      - { series: 'quorate_repairs_total{job="quorate", instance="a"}', values: "0x300" }
      - { series: 'quorate_file_damages_total{job="quorate", instance="a"}', values: "0x300" }
      - { series: 'quorate_memory_used_bytes{job="quorate", instance="a"}', values: "50x300" }
      - { series: 'quorate_memory_capacity_bytes{job="quorate", instance="a"}', values: "100x300" }
      - { series: 'quorate_disk_capacity_bytes{job="quorate", instance="a"}', values: "100x300" }
      - { series: 'quorate_disk_full{job="quorate", instance="a"}', values: "0x300" }
      - { series: 'quorate_disk_free_bytes{job="quorate", instance="a"}', values: "50x300" }
      - { series: 'quorate_disk_size_bytes{job="quorate", instance="a"}', values: "100x300" }
      - { series: 'quorate_clients{job="quorate", instance="a"}', values: "50x300" }
      - { series: 'quorate_clients_limit{job="quorate", instance="a"}', values: "100x300" }
      - { series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate", instance="a"}', values: "8640000x300" }
      - { series: 'quorate_clock_ignored{job="quorate", instance="a"}', values: "0x300" }
      - { series: 'quorate_missing_members{job="quorate", instance="a"}', values: "0x300" }
      - { series: 'quorate_foreign_nodes{job="quorate", instance="a"}', values: "0x300" }
      - { series: 'quorate_superseded{job="quorate", instance="a"}', values: "0x300" }
    alert_rule_test:
      - { eval_time: 1h, alertname: QuorateNodeDown }
      - { eval_time: 1h, alertname: QuorateNoLeader }
      - { eval_time: 1h, alertname: QuorateNodesGone }
      - { eval_time: 1h, alertname: QuorateNextFailureStopsCluster }
      - { eval_time: 1h, alertname: QuorateMemberMissing }
      - { eval_time: 1h, alertname: QuorateForeignNode }
      - { eval_time: 1h, alertname: QuorateNodeSuperseded }
      - { eval_time: 1h, alertname: QuorateLeaderChangesOften }
      - { eval_time: 1h, alertname: QuorateFollowerBehind }
      - { eval_time: 1h, alertname: QuorateDiskSlow }
      - { eval_time: 1h, alertname: QuorateRequestsSlow }
      - { eval_time: 1h, alertname: QuorateRequestsRejected }
      - { eval_time: 1h, alertname: QuorateDataUnusable }
      - { eval_time: 1h, alertname: QuorateFilesDamaged }
      - { eval_time: 1h, alertname: QuorateBugFound }
      - { eval_time: 1h, alertname: QuorateMemoryLow }
      - { eval_time: 1h, alertname: QuorateRefusals }
      - { eval_time: 1h, alertname: QuorateDiskCapacityLow }
      - { eval_time: 1h, alertname: QuorateDiskFull }
      - { eval_time: 1h, alertname: QuorateDiskSpaceLow }
      - { eval_time: 1h, alertname: QuorateClientLimitNear }
      - { eval_time: 1h, alertname: QuorateCertificateExpires }
      - { eval_time: 1h, alertname: QuorateClockWrong }

  - name: QuorateNodeDown
    interval: 15s
    input_series:
      - { series: 'up{job="quorate", instance="a"}', values: "0x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateNodeDown
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, severity: warning }
            exp_annotations:
              summary: "a does not answer."
              action: "Start the node again. If its machine or disk is lost, replace it (docs/run/replace.md)."

  - name: QuorateNoLeader
    interval: 15s
    input_series:
      - { series: 'quorate_has_leader{job="quorate", instance="a"}', values: "0x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateNoLeader
        exp_alerts:
          - exp_labels: { job: quorate, severity: critical }
            exp_annotations:
              summary: "quorate has no leader, so it serves no commands."
              action: "Check which nodes are down, and whether the others can reach each other."

  - name: QuorateNoLeader if all nodes are down
    interval: 15s
    input_series:
      - { series: 'up{job="quorate", instance="a"}', values: "0x300" }
      - { series: 'up{job="quorate", instance="b"}', values: "0x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateNoLeader
        exp_alerts:
          - exp_labels: { job: quorate, severity: critical }
            exp_annotations:
              summary: "quorate has no leader, so it serves no commands."
              action: "Check which nodes are down, and whether the others can reach each other."

  - name: QuorateNodesGone if all pods of one job vanish, but not if they are replaced
    interval: 15s
    input_series:
      - { series: 'up{job="quorate/a", instance="a"}', values: "1x20 stale" }
      - { series: 'up{job="quorate/b", instance="b"}', values: "1x20 stale" }
      - { series: 'up{job="quorate/b", instance="c"}', values: "_x24 1x300" }
    alert_rule_test:
      - { eval_time: 6m, alertname: QuorateNodesGone }
      - eval_time: 1h
        alertname: QuorateNodesGone
        exp_alerts:
          - exp_labels: { job: quorate/a, severity: critical }
            exp_annotations:
              summary: "Prometheus no longer finds any node of quorate/a."
              action: "Check that its pods exist. If you have removed it on purpose, silence this alert for a day."

  - name: QuorateNextFailureStopsCluster
    interval: 15s
    input_series:
      - { series: 'quorate_is_leader{job="quorate", instance="a"}', values: "1x300" }
      - { series: 'quorate_tolerated_failures{job="quorate", instance="a"}', values: "0x300" }
      - { series: 'quorate_voters{job="quorate", instance="a"}', values: "3x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateNextFailureStopsCluster
        exp_alerts:
          - exp_labels: { job: quorate, severity: critical }
            exp_annotations:
              summary: "The next failure of a voter stops quorate."
              action: "Start or replace the voters that are down or far behind; see quorate status."

  - name: two voters, and a third one is wanted
    interval: 15s
    input_series:
      - { series: 'quorate_is_leader{job="quorate", instance="a"}', values: "1x300" }
      - { series: 'quorate_tolerated_failures{job="quorate", instance="a"}', values: "0x300" }
      - { series: 'quorate_voters{job="quorate", instance="a"}', values: "2x300" }
      - { series: 'quorate_wanted_voters{job="quorate", instance="a"}', values: "3x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateNextFailureStopsCluster
        exp_alerts:
          - exp_labels: { job: quorate, severity: critical }
            exp_annotations:
              summary: "The next failure of a voter stops quorate."
              action: "Start or replace the voters that are down or far behind; see quorate status."

  - name: QuorateMemberMissing
    interval: 15s
    input_series:
      - { series: 'quorate_missing_members{job="quorate", instance="a"}', values: "1x300" }
      - { series: 'quorate_is_leader{job="quorate", instance="a"}', values: "1x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateMemberMissing
        exp_alerts:
          - exp_labels: { job: quorate, severity: warning }
            exp_annotations:
              summary: "A node of quorate should be a voter, but is not a member."
              action: "quorate status names it. Start it, or give it up with quorate member remove."

  - name: QuorateForeignNode
    interval: 15s
    input_series:
      - { series: 'quorate_foreign_nodes{job="quorate", instance="a"}', values: "1x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateForeignNode
        exp_alerts:
          - exp_labels: { job: quorate, severity: critical }
            exp_annotations:
              summary: "A node of quorate runs with the data of another cluster."
              action: "It may have the only copy. See docs/repair/two-clusters.md."

  - name: QuorateNodeSuperseded
    interval: 15s
    input_series:
      - { series: 'quorate_superseded{job="quorate", instance="a"}', values: "1x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateNodeSuperseded
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, severity: critical }
            exp_annotations:
              summary: "a does not serve: it has yielded to another cluster."
              action: "It keeps its data. See docs/repair/two-clusters.md."

  - name: QuorateLeaderChangesOften
    interval: 15s
    input_series:
      - { series: 'quorate_leader_changes_total{job="quorate", instance="a"}', values: "0+1x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateLeaderChangesOften
        exp_alerts:
          - exp_labels: { job: quorate, severity: warning }
            exp_annotations:
              summary: "The leader of quorate changed 240 times within an hour."
              action: "The dashboard of a node shows the causes. Common causes are slow disks and overload."

  - name: QuorateFollowerBehind
    interval: 15s
    input_series:
      - { series: 'quorate_follower_lag_entries{job="quorate", instance="a", follower="2"}', values: "20000x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateFollowerBehind
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, follower: "2", severity: warning }
            exp_annotations:
              summary: "Node 2 of quorate lacks 20k entries."
              action: "Check the disk and the network of this node."

  - name: QuorateDiskSlow
    interval: 15s
    input_series:
      - { series: 'quorate_fsync_duration_seconds_bucket{job="quorate", instance="a", le="0.131072"}', values: "0x300" }
      - { series: 'quorate_fsync_duration_seconds_bucket{job="quorate", instance="a", le="0.262144"}', values: "0+10x300" }
      - { series: 'quorate_fsync_duration_seconds_bucket{job="quorate", instance="a", le="+Inf"}', values: "0+10x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateDiskSlow
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, severity: warning }
            exp_annotations:
              summary: "An fsync of a takes up to 260.8ms."
              action: "Check whether other programs use the disk, and whether it fails."

  - name: QuorateRequestsSlow
    interval: 15s
    input_series:
      - { series: 'quorate_request_duration_seconds_bucket{job="quorate", instance="a", kind="write", le="0.524288"}', values: "0x300" }
      - { series: 'quorate_request_duration_seconds_bucket{job="quorate", instance="a", kind="write", le="1.048576"}', values: "0+10x300" }
      - { series: 'quorate_request_duration_seconds_bucket{job="quorate", instance="a", kind="write", le="+Inf"}', values: "0+10x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateRequestsSlow
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, severity: warning }
            exp_annotations:
              summary: "Clients of a wait 1.043s for a reply."
              action: "SLOWLOG GET shows the commands. Compare with the latencies of disks and replication."

  - name: QuorateRequestsRejected
    interval: 15s
    input_series:
      - { series: 'quorate_rejections_total{job="quorate", instance="a", reason="no_leader"}', values: "0+30x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateRequestsRejected
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, reason: no_leader, severity: warning }
            exp_annotations:
              summary: "a rejects requests: no_leader."
              action: "docs/build/errors.md explains each error."

  - name: QuorateDataUnusable
    interval: 15s
    input_series:
      - { series: 'quorate_data_unusable{job="quorate", instance="a", reason="failed"}', values: "1x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateDataUnusable
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, reason: failed, severity: critical }
            exp_annotations:
              summary: "a does not use its data: failed."
              action: "quorate status says what to do; see docs/repair/damaged.md."

  - name: QuorateFilesDamaged
    interval: 15s
    input_series:
      - { series: 'quorate_file_damages_total{job="quorate", instance="a"}', values: "0x100 1x200" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateFilesDamaged
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, severity: warning }
            exp_annotations:
              summary: "a has found damage in its files."
              action: "It repairs them by itself. Check its disk; see docs/repair/damaged.md."

  - name: QuorateBugFound
    interval: 15s
    input_series:
      - { series: 'quorate_repairs_total{job="quorate", instance="a"}', values: "0x100 1x200" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateBugFound
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, severity: warning }
            exp_annotations:
              summary: "a had wrong data, or could not execute a command."
              action: "Read its log, and report the bug; see docs/repair/damaged.md."

  - name: a cache that maxmemory keeps below its capacities causes no alert
    interval: 15s
    input_series:
      - { series: 'quorate_memory_limit_bytes{job="quorate", instance="a"}', values: "160x300" }
      - { series: 'quorate_memory_used_bytes{job="quorate", instance="a"}', values: "160x300" }
      - { series: 'quorate_memory_capacity_bytes{job="quorate", instance="a"}', values: "182x300" }
      - { series: 'quorate_disk_capacity_bytes{job="quorate", instance="a"}', values: "182x300" }
      - { series: 'quorate_is_leader{job="quorate", instance="a"}', values: "1x300" }
    alert_rule_test:
      - { eval_time: 1h, alertname: QuorateMemoryLow }
      - { eval_time: 1h, alertname: QuorateDiskCapacityLow }

  - name: QuorateMemoryLow
    interval: 15s
    input_series:
      - { series: 'quorate_memory_limit_bytes{job="quorate", instance="a"}', values: "0x300" }
      - { series: 'quorate_memory_used_bytes{job="quorate", instance="a"}', values: "90x300" }
      - { series: 'quorate_memory_capacity_bytes{job="quorate", instance="a"}', values: "100x300" }
      - { series: 'quorate_is_leader{job="quorate", instance="a"}', values: "1x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateMemoryLow
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, severity: warning }
            exp_annotations:
              summary: "The data fills 90% of what the smallest voter can hold."
              action: "Delete keys, add memory, or set maxmemory with an eviction policy."

  - name: QuorateRefusals
    interval: 15s
    input_series:
      - { series: 'quorate_refusals_total{job="quorate", instance="a", kind="subscriptions"}', values: "0+1x300" }
      - { series: 'quorate_refusals_total{job="quorate", instance="a", kind="writes"}', values: "0x230 9x70" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateRefusals
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, kind: subscriptions, severity: warning }
            exp_annotations:
              summary: "a keeps refusing subscriptions."
              action: "quorate status names the cause; see docs/repair/full.md."

  - name: QuorateDiskCapacityLow
    interval: 15s
    input_series:
      - { series: 'quorate_memory_limit_bytes{job="quorate", instance="a"}', values: "200x300" }
      - { series: 'quorate_memory_used_bytes{job="quorate", instance="a"}', values: "90x300" }
      - { series: 'quorate_disk_capacity_bytes{job="quorate", instance="a"}', values: "100x300" }
      - { series: 'quorate_is_leader{job="quorate", instance="a"}', values: "1x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateDiskCapacityLow
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, severity: warning }
            exp_annotations:
              summary: "The data fills 90% of what the disks can hold."
              action: "Delete keys, use larger disks, or give a cache a lower maxmemory."

  - name: QuorateDiskFull
    interval: 15s
    input_series:
      - { series: 'quorate_disk_full{job="quorate", instance="a"}', values: "1x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateDiskFull
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, severity: critical }
            exp_annotations:
              summary: "The disk of a is full."
              action: "Free space. The node continues by itself."

  - name: QuorateDiskSpaceLow
    interval: 15s
    input_series:
      - { series: 'quorate_disk_free_bytes{job="quorate", instance="a"}', values: "5x300" }
      - { series: 'quorate_disk_size_bytes{job="quorate", instance="a"}', values: "100x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateDiskSpaceLow
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, severity: warning }
            exp_annotations:
              summary: "a has 5% of its disk left."
              action: "Free space, or enlarge the file system."

  - name: QuorateClientLimitNear
    interval: 15s
    input_series:
      - { series: 'quorate_clients{job="quorate", instance="a"}', values: "95x300" }
      - { series: 'quorate_clients_limit{job="quorate", instance="a"}', values: "100x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateClientLimitNear
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, severity: warning }
            exp_annotations:
              summary: "a has reached 95% of its client limit."
              action: "Look for clients that do not close connections (CLIENT LIST), or raise clients-max."

  - name: QuorateCertificateExpires
    interval: 15s
    input_series:
      - { series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate", instance="a"}', values: "90000x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateCertificateExpires
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, severity: warning }
            exp_annotations:
              summary: "The certificate of a expires in 1d 0h 0m 0s."
              action: "Replace the file. The node reads it again without a restart."

  - name: QuorateArchiveMissing
    interval: 1m
    input_series:
      - { series: 'quorate_archive_age_seconds{job="failed"}', values: "1800000000x60" }
      - { series: 'quorate_has_leader{job="silent", archive="expected"}', values: "1x60" }
      - { series: 'quorate_has_leader{job="working", archive="expected"}', values: "1x60" }
      - { series: 'quorate_archive_age_seconds{job="working", archive="expected"}', values: "9x60" }
      - { series: 'quorate_has_leader{job="cache"}', values: "1x60" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateArchiveMissing
        exp_alerts:
          - exp_labels: { job: failed, severity: critical }
            exp_annotations:
              summary: "The archive of failed has never worked."
              action: "Read the log of quorate backup --follow. If no archive is wanted, see docs/backups.md."
          - exp_labels: { job: silent, severity: critical }
            exp_annotations:
              summary: "The archive of silent has never worked."
              action: "Read the log of quorate backup --follow. If no archive is wanted, see docs/backups.md."
      - eval_time: 1h
        alertname: QuorateArchiveOld

  - name: QuorateBackupMissing
    interval: 1m
    input_series:
      # The nodes restart one after the other.
      - { series: 'quorate_backup_due_timestamp_seconds{job="quorate", instance="a"}', values: "3600x100 stale _x19" }
      - { series: 'quorate_backup_due_timestamp_seconds{job="quorate", instance="b"}', values: "3600x60 stale _x20 3600x39" }
      # A node that is cut off gets no reports.
      - { series: 'quorate_backup_due_timestamp_seconds{job="quorate-2", instance="c"}', values: "60x120" }
      - { series: 'quorate_backup_due_timestamp_seconds{job="quorate-2", instance="d"}', values: "90000x120" }
      # A single backup before an upgrade.
      - { series: 'quorate_backup_timestamp_seconds{job="quorate-3", instance="e"}', values: "1x120" }
    alert_rule_test:
      - eval_time: 59m
        alertname: QuorateBackupMissing
      - eval_time: 2h
        alertname: QuorateBackupMissing
        exp_alerts:
          - exp_labels: { job: quorate, severity: critical }
            exp_annotations:
              summary: "A backup of quorate is overdue by 1h 0m 0s."
              action: "Read the log of the backup job; see docs/run/back-up.md. If it was stopped for good, send RAFT.BACKUP ALERT OFF."

  - name: QuorateArchiveOld
    interval: 15s
    input_series:
      - { series: 'quorate_archive_age_seconds{job="quorate", instance="a"}', values: "0+15x300" }
      # A node that is cut off gets no reports.
      - { series: 'quorate_archive_age_seconds{job="quorate-2", instance="b"}', values: "0+15x300" }
      - { series: 'quorate_archive_age_seconds{job="quorate-2", instance="c"}', values: "9x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateArchiveOld
        exp_alerts:
          - exp_labels: { job: quorate, severity: critical }
            exp_annotations:
              summary: "The archive of quorate ends 1h 0m 0s ago."
              action: "Check quorate backup --follow. If it was stopped for good, send RAFT.BACKUP ARCHIVE FORGET."

  - name: QuorateArchiveDamaged
    interval: 1m
    input_series:
      - { series: 'quorate_archive_damage_timestamp_seconds{job="quorate", instance="a"}', values: "60x1600" }
      - { series: 'quorate_archive_damage_timestamp_seconds{job="quorate-2", instance="b"}', values: "0x1600" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateArchiveDamaged
        exp_alerts:
          - exp_labels: { job: quorate, severity: warning }
            exp_annotations:
              summary: "A file in the archive of quorate was found damaged or missing."
              action: "quorate archive verify shows which times can still be restored; see docs/backups.md."
      - eval_time: 25h
        alertname: QuorateArchiveDamaged

  - name: QuorateClockWrong
    interval: 15s
    input_series:
      - { series: 'quorate_clock_ignored{job="quorate", instance="a"}', values: "1x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateClockWrong
        exp_alerts:
          - exp_labels: { job: quorate, instance: a, severity: warning }
            exp_annotations:
              summary: "The clock of a differs from those of most nodes."
              action: "Check NTP on this machine."

  - name: QuorateShardProblem
    interval: 15s
    input_series:
      - { series: 'quorate_shard_problem{job="quorate", instance="a"}', values: "1x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateShardProblem
        exp_alerts:
          - exp_labels: { job: quorate, severity: warning }
            exp_annotations:
              summary: "quorate cannot move slots, or cannot reach another shard."
              action: "quorate shard list shows the cause."

  - name: QuorateSlotsSealed
    interval: 15s
    input_series:
      - { series: 'quorate_shard_slots{job="quorate", instance="a", state="sealed"}', values: "9x300" }
      - { series: 'quorate_shard_slots{job="quorate", instance="a", state="owned"}', values: "99x300" }
    alert_rule_test:
      - eval_time: 1h
        alertname: QuorateSlotsSealed
        exp_alerts:
          - exp_labels: { job: quorate, severity: critical }
            exp_annotations:
              summary: "9 slots of quorate are not served until their move is decided."
              action: "Start the shard that receives them; see quorate shard list."
