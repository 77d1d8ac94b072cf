# A value for each configuration key. A key is compared only if the earlier release accepts it.
bootstrap.dcs.check_timeline: true
bootstrap.dcs.failsafe_mode: true
bootstrap.dcs.ignore_slots: [{"name": "barman"}]
bootstrap.dcs.loop_wait: 2
bootstrap.dcs.master_start_timeout: 300
bootstrap.dcs.max_timelines_history: 5
bootstrap.dcs.maximum_lag_on_failover: 1048576
bootstrap.dcs.maximum_lag_on_syncnode: -1
bootstrap.dcs.member_slots_ttl: "30min"
bootstrap.dcs.peer_cluster: {"host": "10.1.0.1", "port": 5432}
bootstrap.dcs.pooler_drain_timeout: 2
bootstrap.dcs.pooler_hold_max: 30
bootstrap.dcs.primary_race_backoff: 1
bootstrap.dcs.primary_start_timeout: 300
bootstrap.dcs.primary_stop_timeout: 30
bootstrap.dcs.primary_suspend_timeout: 60
bootstrap.dcs.retry_timeout: 2
bootstrap.dcs.slots: {"kept": {"type": "physical", "cluster_type": "primary"}}
bootstrap.dcs.standby_cluster: {"host": "10.1.0.1", "port": 5432, "primary_slot_name": "b", "restore_command": "cp /archive/%f %p", "recovery_min_apply_delay": "1s"}
bootstrap.dcs.synchronous_cross_site: "prefer_remote"
bootstrap.dcs.synchronous_mode: true
bootstrap.dcs.synchronous_mode_strict: true
bootstrap.dcs.synchronous_node_count: 2
bootstrap.dcs.ttl: 30
bootstrap.method: "initdb"
bootstrap.method_timeout: 3600
bootstrap.methods: ["initdb"]
bootstrap.pg_hba: ["host all all 10.0.0.0/24 md5"]
bootstrap.post_bootstrap: "/bin/true"
bootstrap.post_bootstrap_timeout: 600
bootstrap.post_init: "/bin/true"
bootstrap.recovery_timeout: 3600
bootstrap.users: {"admin": {"password": "secret", "options": ["createdb"]}}
citus: {"group": 0, "database": "citus"}
consul: {"host": "10.0.0.11:8500"}
ctl.authentication: {"username": "admin", "password": "secret"}
ctl.insecure: true
etcd3: {"hosts": ["10.0.0.11:2379"]}
kubernetes: {"namespace": "a"}
log.dir: "NODE_DIR"
log.file_num: 2
log.file_size: 1000000
log.format: "%(asctime)s %(message)s"
log.level: "DEBUG"
log.loggers: {"patroni.postmaster": "WARNING"}
log.mode: 384
log.type: "json"
namespace: "/other"
pgbouncer: {"admin": "host=/run/postgresql port=6432 user=pgbouncer", "file": "NODE_DIR/leader.ini"}
postgresql.authentication.rewind: {"username": "rewinder", "password": "secret"}
postgresql.authentication.superuser.sslmode: "prefer"
postgresql.basebackup: [{"checkpoint": "fast"}, {"max-rate": "100M"}]
postgresql.before_stop: "/bin/true"
postgresql.callbacks.on_cutover: "/bin/true"
postgresql.callbacks.on_reload: "/bin/true"
postgresql.callbacks.on_restart: "/bin/true"
postgresql.callbacks.on_role_change: "/bin/true"
postgresql.callbacks.on_start: "/bin/true"
postgresql.callbacks.on_stop: "/bin/true"
postgresql.config_dir: "NODE_DIR"
postgresql.create_replica_method: ["basebackup"]
postgresql.create_replica_methods: ["basebackup"]
postgresql.custom_conf: "/dev/null"
postgresql.cutover_task_timeout: 3600
postgresql.database: "postgres"
postgresql.delta: {"jobs": 2, "max-rate": "100M"}
postgresql.parameters.work_mem: "8MB"
postgresql.pg_ctl_timeout: 60
postgresql.pg_hba: ["local all all trust"]
postgresql.pg_ident: ["map root postgres"]
postgresql.pre_promote: "/bin/true"
postgresql.proxy_address: "10.0.0.1:6432"
postgresql.recovery_conf: {"restore_command": "cp /archive/%f %p"}
postgresql.remove_data_directory_on_diverged_timelines: true
postgresql.remove_data_directory_on_rewind_failure: true
postgresql.use_pg_rewind: true
postgresql.use_slots: false
postgresql.use_unix_socket: true
raft.bind_addr: "0.0.0.0:2380"
raft.dynamic_address: true
raft.min_timeout: 0.4
raft.partner_addrs: ["10.0.0.2:2380", "10.0.0.3:2380"]
raft.password: "word"
raft.require_all_partners: true
raft.self_addr: "10.0.0.1:2380"
raft.voters_max: 3
restapi.allowlist: ["10.0.0.0/24"]
restapi.allowlist_include_members: true
restapi.authentication: {"username": "admin", "password": "secret"}
restapi.connect_address: "10.0.0.1:8008"
restapi.http_extra_headers: {"X-Site": "a"}
restapi.listen: "0.0.0.0:8008"
restapi.server_tokens: "minimal"
restore.args: "--target={target}"
restore.check: "/bin/true"
site: "dc1"
tags.clonefrom: true
tags.failover_priority: 2
tags.nofailover: true
tags.noloadbalance: true
tags.nosync: true
tags.own: "text"
tags.replicatefrom: "n2"
tags.sync_priority: 2
thread_pool_size: 5
watchdog.device: "/dev/watchdog1"
watchdog.driver: "default"
watchdog.mode: "off"
watchdog.safety_margin: -1
