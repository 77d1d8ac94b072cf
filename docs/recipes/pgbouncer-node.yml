# The section of a node's file with which Surus drives the PgBouncer of pgbouncer.ini. See ../pgbouncer.md.
pgbouncer:
  admin: host=/run/postgresql port=6432 user=pgbouncer
  file: /etc/pgbouncer/surus/leader.ini
  databases: {"*": ""}
