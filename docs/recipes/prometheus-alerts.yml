# Prometheus alert rules for Surus. Add this file to `rule_files`; docs/monitoring.md has the
# matching scrape configuration, whose job is named `surus`.
#
# A series can disappear with the failure that it describes, and a comparison with a missing series
# has no result. The rules therefore exclude the healthy state with `unless`.
#
# A daemon that is down exports no metric, so the rules recognize a cluster by its earlier samples.
# If you monitor several clusters and one of them has had no sample for a week, only SurusMemberDown
# fires for that cluster.
groups:
  - name: surus
    rules:
      - alert: SurusClusterDown
        # A cluster is remembered for a week while it has a target, and otherwise for an hour.
        expr: >
          group by (scope) (
            last_over_time(surus_writable[1h])
            or (last_over_time(surus_writable[7d]) and on (job, instance) up == 0)
          ) unless on (scope) surus_writable
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: No member of cluster {{ $labels.scope }} is responding.
          action: Check the hosts and the network, then `systemctl status surus`.

      - alert: SurusNoMetrics
        # This covers a cluster that Prometheus has never reached or no longer remembers.
        expr: absent(surus_writable) unless on () ALERTS{alertname="SurusClusterDown"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has no metrics of any Surus member.
          action: Check the targets in Prometheus, then `systemctl status surus` on the hosts.

      - alert: SurusNoPrimary
        expr: max by (scope) (surus_writable) == 0 unless on (scope) patroni_standby_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.scope }} has no primary.
          action: Run `surus ctl why`, which gives the reason for each member.

      - alert: SurusNoQuorum
        expr: max by (scope) (surus_raft_quorum) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.scope }} has lost the majority of its voters.
          action: Start the missing members. `surus doctor` names them.

      - alert: SurusCommitsBlocked
        expr: max by (scope) (surus_commits_blocked) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: Commits in {{ $labels.scope }} wait for a synchronous standby.
          action: Repair the standby. `surus doctor` shows how to commit without it.

      - alert: SurusSecondPrimary
        expr: max by (scope) (surus_parallel_primaries) > 0
        labels: {severity: critical}
        annotations:
          summary: A member of {{ $labels.scope }} was promoted manually and runs beside the primary.
          action: Run `surus ctl list` and stop one of the two primaries.

      - alert: SurusMemberDown
        expr: up{job="surus"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The Surus daemon at {{ $labels.instance }} is not responding.
          action: Check the host, then `systemctl status surus`.

      - alert: SurusMemberMissing
        # Service discovery removes the target of a deleted machine or pod, and with it `up`.
        expr: >
          group by (scope, name) (last_over_time(surus_writable[1h]) unless on (job, instance) up)
          unless on (scope, name) surus_writable
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.name }} of {{ $labels.scope }} is no longer a scrape target.
          action: Run `surus ctl list`. If the member was removed on purpose, the alert ends within an hour.

      - alert: SurusPostgresDown
        # The average also detects a server that runs briefly between crashes. A witness has no
        # PostgreSQL.
        expr: >
          avg_over_time(patroni_postgres_running[2m]) < 0.5 and patroni_postgres_running
          unless surus_witness == 1 unless surus_replica_build == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: PostgreSQL is not running on {{ $labels.name }}.
          action: Run `surus doctor`, which shows PostgreSQL's error.

      - alert: SurusPostgresCrashed
        expr: increase(surus_postgres_crashes_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: PostgreSQL on {{ $labels.name }} crashed in the last 10 minutes, which ended all sessions.
          action: Run `surus ctl events`. After signal 9, check `dmesg` for the OOM killer.

      - alert: SurusReplicaNotStreaming
        # A replica that accepts no connections has no streaming metric. Exclude members with the
        # tag `nostream` by name.
        expr: patroni_replica == 1 unless patroni_postgres_streaming == 1 unless surus_replica_build == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Replica {{ $labels.name }} is not streaming WAL.
          action: Run `surus doctor`.

      - alert: SurusReplicaLagging
        expr: surus_replay_lag_bytes > 100 * 1024 * 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Replica {{ $labels.name }} is {{ $value | humanize1024 }}B behind the primary.
          action: Run `surus ctl why NAME` to see whether it can be promoted.

      - alert: SurusRemoteProblem
        expr: max by (scope) (surus_remote_problems) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Standby cluster {{ $labels.scope }} has a problem with the cluster that it follows.
          action: Run `surus doctor`.

      - alert: SurusReplicaBuildFailing
        expr: surus_replica_build_attempt > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Every method to build replica {{ $labels.name }} has failed at least once.
          action: Run `surus ctl list`, which shows the last error.

      - alert: SurusCommitsUnprotected
        expr: max by (scope) (surus_commits_unprotected) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.scope }} is in synchronous mode but has no synchronous standby.
          action: Run `surus doctor`.

      - alert: SurusPrimaryChanged
        expr: delta(max by (scope) (surus_lease_grants_total)[10m:1m]) > 0
        labels: {severity: info}
        annotations:
          summary: Cluster {{ $labels.scope }} elected a primary in the last 10 minutes.
          action: Run `surus ctl why`.

      - alert: SurusWalLost
        expr: delta(max by (scope) (surus_lost_wal_bytes_total)[1h:1m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A failover in {{ $labels.scope }} lost WAL.
          action: Run `surus ctl why`, and see docs/after-a-failover.md to recover the commits.

      - alert: SurusPaused
        expr: max by (scope) (patroni_is_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.scope }} is paused, so a failed primary will not be replaced.
          action: Run `surus ctl resume` when the maintenance is finished.

      - alert: SurusPendingRestart
        expr: patroni_pending_restart == 1
        for: 1h
        labels: {severity: info}
        annotations:
          summary: PostgreSQL on {{ $labels.name }} needs a restart to apply changed parameters.
          action: See docs/maintenance.md.

      - alert: SurusConfigurationRejected
        expr: surus_config_last_reload_successful == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.name }} rejected its configuration file, so its next start will fail.
          action: Run `surus validate` on that host, correct the file, then run `systemctl reload surus`.

      - alert: SurusDiskNearlyFull
        # The directories of a member often share one file system.
        expr: min by (scope, name) (surus_disk_free_bytes / surus_disk_size_bytes) < 0.1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A disk of {{ $labels.name }} has only {{ $value | humanizePercentage }} of its space left.
          action: Run `surus doctor`. Enlarge the disk, or remove what retains the WAL or data.

      - alert: SurusArchiveFailing
        expr: max by (scope) (surus_archive_failing) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.scope }} cannot archive its WAL, which accumulates on the primary.
          action: Run `surus doctor`, and see PostgreSQL's log for the error of `archive_command`.

      - alert: SurusForeignTimeline
        # A member repeats the check only while its PostgreSQL is running.
        expr: max by (scope) (surus_foreign_timeline unless patroni_postgres_running == 0) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Another server has written to the WAL archive of {{ $labels.scope }}, so a restore can return its data.
          action: Run `surus doctor`, which names the files, and see docs/backup.md.

      - alert: SurusBackupOld
        # Adjust the limit to your schedule. The delay leaves time for the first backup. A demoted site takes none.
        expr: >-
          time() - max by (scope) (surus_last_backup_time_seconds) > 2 * 86400
          unless on (scope) patroni_standby_leader == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.scope }} has no backup from the last two days.
          action: Check the log of the backup job on the primary, and see docs/backup.md.

      - alert: SurusBackupListingFailed
        expr: max by (scope) (surus_backup_listing_failed) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.scope }} cannot list its backups.
          action: Run `surus doctor`, which shows the error.

      - alert: SurusBackupWalMissing
        expr: max by (scope) (surus_backup_wal_missing) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The WAL archive of {{ $labels.scope }} has a gap after the last backup.
          action: Take a new backup. `surus doctor` names the missing segment.

      - alert: SurusRestoreDrillFailed
        expr: max by (scope) (surus_restore_drill_failed) == 1
        labels: {severity: warning}
        annotations:
          summary: The last restore drill of {{ $labels.scope }} failed.
          action: Run `surus doctor`, and see docs/backup.md.

      - alert: SurusCertificateExpiring
        expr: surus_certificate_not_after - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: The certificate {{ $labels.file }} of {{ $labels.name }} expires within 14 days.
          action: Replace the certificate's files. The daemon loads them.
