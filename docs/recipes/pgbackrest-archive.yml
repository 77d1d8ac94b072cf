# Dynamic configuration that archives WAL with pgBackRest. See ../backup.md.
postgresql:
  parameters:
    archive_mode: 'on'
    archive_command: pgbackrest --stanza=main archive-push %p
    archive_timeout: 300
  recovery_conf:
    restore_command: pgbackrest --stanza=main archive-get %f "%p"
