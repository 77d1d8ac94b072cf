scenario: A restarted leader starts PostgreSQL although its uncommitted Raft entries were discarded.
source: promise P10
cluster:
  {seed: 10000173648, nodes: 5, config: {ttl: 30, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 1048576,
      synchronous_mode: quorum, member_slots_ttl: 20, slots: {archive: {type: physical}}, synchronous_mode_strict: true,
      synchronous_node_count: 1, synchronous_cross_site: prefer_local}, methods: [pitr], has_script: true,
    use_pg_rewind: true, pre_promote: false, has_tool: false, watchdog: false, poolers: true, has_consumer: false,
    one_disk: false, silent_power_cuts: false, witnesses: 1, sites: [dc1, dc1, dc2, dc2, dc3], voters_max: 5,
    adopts: nothing, look_ms_max: 300, reload_ms_max: 0, operation_ms_max: 25, wal_flush_ms_max: 60, ppm: [
      4900, -4900, -12, 4900, -293], link_profile: {delay_min: 1, delay_max: 4, lost: 0, doubled: 0, late: 0},
    operations_fail: 0, flush_ms_max: 8, start_ms_max: 800, copy_ms_max: 1500, stream_ms_max: 15, write_ms_max: 30,
    heal_at: 16015}
story:
  - {at_ms: 5860, fault: {isolate: {target: leader, ms: 32487}}}
  - {at_ms: 15015, fault: {lose_site: {target: leader, ms: 41910}}}
