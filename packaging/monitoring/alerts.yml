# Alerts for quorate. They distinguish clusters by job, so each cluster or shard needs its own job in prometheus.yml.
# Tests that trigger each alert: promtool test rules alerts_test.yml
groups:
  - name: quorate
    rules:
      - alert: QuorateNodeDown
        expr: up{job=~"quorate.*"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          action: "Start the node again. If its machine or disk is lost, replace it (docs/run/replace.md)."

      - alert: QuorateNoLeader
        expr: max by (job) (quorate_has_leader) == 0 or max by (job) (up{job=~"quorate.*"}) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no leader, so it serves no commands."
          action: "Check which nodes are down, and whether the others can reach each other."

      # Kubernetes removes the target of a deleted pod, so nothing is left for the two alerts above.
      - alert: QuorateNodesGone
        expr: max by (job) (max_over_time(up{job=~"quorate.*"}[1d])) unless on (job) up{job=~"quorate.*"}
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus no longer finds any node of {{ $labels.job }}."
          action: "Check that its pods exist. If you have removed it on purpose, silence this alert for a day."

      - alert: QuorateNextFailureStopsCluster
        expr: >
          max by (job) (quorate_tolerated_failures and quorate_is_leader == 1) == 0
          and max by (job) (quorate_wanted_voters or quorate_voters) >= 3
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The next failure of a voter stops {{ $labels.job }}."
          action: "Start or replace the voters that are down or far behind; see quorate status."

      - alert: QuorateMemberMissing
        expr: max by (job) (quorate_missing_members and quorate_is_leader == 1) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A node of {{ $labels.job }} should be a voter, but is not a member."
          action: "quorate status names it. Start it, or give it up with quorate member remove."

      - alert: QuorateForeignNode
        expr: max by (job) (quorate_foreign_nodes) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A node of {{ $labels.job }} runs with the data of another cluster."
          action: "It may have the only copy. See docs/repair/two-clusters.md."

      - alert: QuorateNodeSuperseded
        expr: quorate_superseded == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not serve: it has yielded to another cluster."
          action: "It keeps its data. See docs/repair/two-clusters.md."

      - alert: QuorateLeaderChangesOften
        expr: max by (job) (increase(quorate_leader_changes_total[1h])) > 5
        labels: { severity: warning }
        annotations:
          summary: "The leader of {{ $labels.job }} changed {{ $value | humanize }} times within an hour."
          action: "The dashboard of a node shows the causes. Common causes are slow disks and overload."

      - alert: QuorateFollowerBehind
        expr: quorate_follower_lag_entries > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.follower }} of {{ $labels.job }} lacks {{ $value | humanize }} entries."
          action: "Check the disk and the network of this node."

      - alert: QuorateDiskSlow
        expr: histogram_quantile(0.99, rate(quorate_fsync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "An fsync of {{ $labels.instance }} takes up to {{ $value | humanizeDuration }}."
          action: "Check whether other programs use the disk, and whether it fails."

      - alert: QuorateRequestsSlow
        expr: >
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(quorate_request_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Clients of {{ $labels.instance }} wait {{ $value | humanizeDuration }} for a reply."
          action: "SLOWLOG GET shows the commands. Compare with the latencies of disks and replication."

      - alert: QuorateRequestsRejected
        expr: >
          sum by (job, instance, reason)
          (rate(quorate_rejections_total{reason=~"no_leader|try_again|disk_full|uncertain"}[5m])) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} rejects requests: {{ $labels.reason }}."
          action: "docs/build/errors.md explains each error."

      - alert: QuorateDataUnusable
        expr: quorate_data_unusable == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not use its data: {{ $labels.reason }}."
          action: "quorate status says what to do; see docs/repair/damaged.md."

      - alert: QuorateFilesDamaged
        expr: quorate_file_damages_total > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has found damage in its files."
          action: "It repairs them by itself. Check its disk; see docs/repair/damaged.md."

      - alert: QuorateBugFound
        expr: >
          increase(quorate_repairs_total[1h]) > 0 or quorate_skipped_entries_total > 0
          or increase(quorate_command_panics_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} had wrong data, or could not execute a command."
          action: "Read its log, and report the bug; see docs/repair/damaged.md."

      - alert: QuorateShardProblem
        expr: max by (job) (quorate_shard_problem) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} cannot move slots, or cannot reach another shard."
          action: "quorate shard list shows the cause."

      - alert: QuorateSlotsSealed
        expr: max by (job) (quorate_shard_slots{state="sealed"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} slots of {{ $labels.job }} are not served until their move is decided."
          action: "Start the shard that receives them; see quorate shard list."

      - alert: QuorateMemoryLow
        expr: >
          quorate_memory_used_bytes / (quorate_memory_capacity_bytes > 1) > 0.8
          and quorate_is_leader == 1
          unless quorate_memory_limit_bytes > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The data fills {{ $value | humanizePercentage }} of what the smallest voter can hold."
          action: "Delete keys, add memory, or set maxmemory with an eviction policy."

      - alert: QuorateRefusals
        expr: increase(quorate_refusals_total[3m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps refusing {{ $labels.kind }}."
          action: "quorate status names the cause; see docs/repair/full.md."

      - alert: QuorateDiskCapacityLow
        expr: >
          quorate_memory_used_bytes / (quorate_disk_capacity_bytes > 0) > 0.8
          and quorate_is_leader == 1
          unless (quorate_memory_limit_bytes > 0) <= quorate_disk_capacity_bytes
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The data fills {{ $value | humanizePercentage }} of what the disks can hold."
          action: "Delete keys, use larger disks, or give a cache a lower maxmemory."

      - alert: QuorateDiskFull
        expr: quorate_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full."
          action: "Free space. The node continues by itself."

      - alert: QuorateDiskSpaceLow
        expr: quorate_disk_free_bytes / quorate_disk_size_bytes < 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left."
          action: "Free space, or enlarge the file system."

      - alert: QuorateClientLimitNear
        expr: quorate_clients / quorate_clients_limit > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has reached {{ $value | humanizePercentage }} of its client limit."
          action: "Look for clients that do not close connections (CLIENT LIST), or raise clients-max."

      - alert: QuorateCertificateExpires
        expr: quorate_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          action: "Replace the file. The node reads it again without a restart."

      # The metric exists only after 'quorate backup --alert-after AGE', which also sets the age.
      - alert: QuorateBackupMissing
        expr: time() - max by (job) (quorate_backup_due_timestamp_seconds) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A backup of {{ $labels.job }} is overdue by {{ $value | humanizeDuration }}."
          action: "Read the log of the backup job; see docs/run/back-up.md. If it was stopped for good, send RAFT.BACKUP ALERT OFF."

      # An archive that has never worked ends in 1970, or is not reported at all.
      - alert: QuorateArchiveMissing
        expr: >
          min by (job) (quorate_archive_age_seconds) >= 1e9
          or (max by (job) (quorate_has_leader{archive="expected"}) == 1 unless on (job) quorate_archive_age_seconds)
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "The archive of {{ $labels.job }} has never worked."
          action: "Read the log of quorate backup --follow. If no archive is wanted, see docs/backups.md."

      - alert: QuorateArchiveOld
        expr: min by (job) (quorate_archive_age_seconds) > 300 < 1e9
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The archive of {{ $labels.job }} ends {{ $value | humanizeDuration }} ago."
          action: "Check quorate backup --follow. If it was stopped for good, send RAFT.BACKUP ARCHIVE FORGET."

      - alert: QuorateArchiveDamaged
        expr: time() - max by (job) (quorate_archive_damage_timestamp_seconds > 0) < 86400
        labels: { severity: warning }
        annotations:
          summary: "A file in the archive of {{ $labels.job }} was found damaged or missing."
          action: "quorate archive verify shows which times can still be restored; see docs/backups.md."

      - alert: QuorateClockWrong
        expr: quorate_clock_ignored == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from those of most nodes."
          action: "Check NTP on this machine."
