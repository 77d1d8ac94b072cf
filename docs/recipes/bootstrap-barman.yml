# Creates a cluster from a Barman backup, recovered to a named restore point. Barman runs on the same host.
#
# Requires barman, and an /etc/barman.conf that defines the server `pg` and lets PostgreSQL's OS user read its
# backups. Barman copies the required WAL to barman_wal in the data directory, writes recovery.signal and the
# recovery settings, and disables archive_command. The dynamic configuration below enables archiving again.
#
# Without --target-tli, Barman copies only the WAL of the backup's timeline, which ends at the next change of primary.
#
# The new cluster archives to the same Barman server, so it must replace the backup's origin. If the origin remains in
# use, follow ../clones.md, and omit the archive settings under `dcs`.
scope: batman
name: pg1
restapi:
  listen: 10.0.0.1:8008
raft:
  data_dir: /var/lib/surus/raft
  self_addr: 10.0.0.1:2380
bootstrap:
  method: barman
  barman:
    command: barman -c /etc/barman.conf recover --target-name here --target-tli latest pg latest /var/lib/postgresql/15/main
    keep_existing_recovery_conf: true
    no_params: true
  dcs:
    postgresql:
      use_pg_rewind: true
      use_slots: true
      parameters:
        archive_mode: on
        archive_command: cp %p /var/lib/barman/pg/incoming/%f
postgresql:
  listen: 10.0.0.1:5432
  data_dir: /var/lib/postgresql/15/main
  pgpass: /var/lib/postgresql/pgpass
  pg_hba:
    - local all all peer
    - host replication replicator 10.0.0.0/24 scram-sha-256
    - host all all 10.0.0.0/24 scram-sha-256
  authentication:
    superuser: {username: postgres, password: super-geheim}
    replication: {username: replicator, password: repl-geheim}
  parameters:
    unix_socket_directories: /var/run/postgresql
