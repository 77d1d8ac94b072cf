scenario: A replica that the operator has promoted during a pause is elected without the stopped primary.
source: promise P2
cluster:
  {seed: 10000169347, nodes: 2, config: {ttl: 5, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 1048576,
      synchronous_mode: false, member_slots_ttl: 20, slots: {archive: {type: physical}}, synchronous_mode_strict: false,
      synchronous_node_count: 1}, methods: [initdb], has_script: true, use_pg_rewind: true, pre_promote: false,
    has_tool: false, watchdog: false, poolers: false, has_consumer: false, one_disk: false, silent_power_cuts: true,
    witnesses: 0, voters_max: 5, adopts: nothing, look_ms_max: 0, reload_ms_max: 0, operation_ms_max: 300,
    wal_flush_ms_max: 0, ppm: [0, 0], link_profile: {delay_min: 1, delay_max: 4, lost: 0, doubled: 0, late: 0},
    operations_fail: 0, flush_ms_max: 8, start_ms_max: 800, copy_ms_max: 1500, stream_ms_max: 40, write_ms_max: 120,
    heal_at: 67009}
story:
  - {at_ms: 19980, fault: {stop: {target: leader, ms: 20316}}}
  - {at_ms: 20432, fault: {kill_postgres: {target: n1}}}
  - {at_ms: 26022, fault: {pause: {ms: 10073}}}
  - {at_ms: 34285, fault: {promote_by_hand: {target: arbiter}}}
