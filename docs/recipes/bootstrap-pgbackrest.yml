# Creates a cluster from a pgBackRest backup, recovered to a named restore point.
#
# Every node needs pgbackrest, and an /etc/pgbackrest.conf that defines the repository and the stanza `demo`. The
# stanza's pg1-path must equal postgresql.data_dir below. To review the commands without running them:
#
#     surus bootstrap plan bootstrap-pgbackrest.yml
#
# ../reference/hooks.md explains the method's keys.
#
# The new cluster archives to the same stanza, so it must replace the backup's origin. If the origin remains in
# use, follow ../clones.md, and omit the archive settings under `dcs`.
scope: batman
name: pg1
restapi:
  listen: 10.0.0.1:8008
raft:
  data_dir: /var/lib/surus/raft
  self_addr: 10.0.0.1:2380
bootstrap:
  method: pgbackrest
  pgbackrest:
    command: pgbackrest --config=/etc/pgbackrest.conf --stanza=demo --type=name --target=here restore
    keep_existing_recovery_conf: true
    no_params: true
  dcs:
    postgresql:
      use_pg_rewind: true
      use_slots: true
      parameters:
        archive_mode: on
        archive_command: pgbackrest --config=/etc/pgbackrest.conf --stanza=demo archive-push %p
      recovery_conf:
        restore_command: pgbackrest --config=/etc/pgbackrest.conf --stanza=demo archive-get %f "%p"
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
