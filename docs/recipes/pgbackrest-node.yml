# Keys of a node's file with which Surus builds replicas and restores the cluster with pgBackRest. See ../backup.md.
postgresql:
  create_replica_methods: [pgbackrest, basebackup]
  pgbackrest:
    command: pgbackrest --stanza=main --delta restore
    keep_data: true
    no_params: true
  callbacks:
    # Takes a new backup after a restore or major upgrade.
    on_cutover: sh -c 'pgbackrest --stanza=main stanza-upgrade && pgbackrest --stanza=main --type=full --no-expire-auto backup'
restore:
  # `current` disables pgBackRest's timeline check, which rejects intact backups after an undone upgrade. Surus sets and
  # checks the timeline itself.
  args: --type={type} --target={target} --target-timeline=current --set={backup}
