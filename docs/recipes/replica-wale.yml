# Builds replicas from a WAL-E store instead of the primary, unless the WAL written since the backup exceeds a
# threshold. Merge this section into every node's file, and adjust the path of the envdir.
#
# Every node needs WAL-E, lzop, pv and envdir (Debian package daemontools). It also needs a directory with one file per
# WAL-E variable, such as WALE_FILE_PREFIX, or WALE_S3_PREFIX and its keys. The owner of the data directory must be
# able to read it. WAL-E's online backup uses functions that PostgreSQL 15 removed, so take backups on a stopped node:
#
#     envdir /etc/wal-e.d/env wal-e backup-push --while-offline /var/lib/postgresql/15/main
#
# WAL-E does not create the links of tablespaces, so this method cannot restore a backup that has a tablespace.
#
# A file store does not report the size of a backup, so only threshold_megabytes applies to it. If the store is
# unreachable or has no sufficiently recent backup, Surus falls back to `basebackup`.
postgresql:
  create_replica_methods: [wal_e, basebackup]
  wal_e:
    command: surus wale-restore
    envdir: /etc/wal-e.d/env
    no_leader: 1 # may run while there is no primary
    threshold_megabytes: 10240
    threshold_backup_size_percentage: 30
  basebackup:
    - max-rate: 100M
  parameters:
    archive_mode: "on"
    archive_command: envdir /etc/wal-e.d/env wal-e wal-push %p
  recovery_conf:
    restore_command: envdir /etc/wal-e.d/env wal-e wal-fetch %f %p
