# Builds replicas from a pgBackRest repository instead of the primary. A rebuild fetches only the files that differ.
# Merge this section into every node's file, and adjust the path of pgbackrest.conf and the stanza (`main`).
# ../backup.md explains how to set up the repository and take the first backup.
#
# If the repository is unreachable or has no backup, Surus falls back to `basebackup`.
postgresql:
  create_replica_methods: [pgbackrest, basebackup]
  pgbackrest:
    command: pgbackrest --config=/etc/pgbackrest.conf --stanza=main --delta restore
    keep_data: true # --delta reuses the existing files, also after an interrupted restore
    no_params: true # pgBackRest rejects unknown arguments
  parameters:
    archive_mode: "on"
    archive_command: pgbackrest --config=/etc/pgbackrest.conf --stanza=main archive-push %p
  # Without this key, only the members that pgBackRest has built read the archive.
  recovery_conf:
    restore_command: pgbackrest --config=/etc/pgbackrest.conf --stanza=main archive-get %f "%p"
