scenario: The cluster waits for the primary if one of two quorum standbys has just been rebuilt.
source: promise P2
cluster:
  {seed: 10000134003, nodes: 3, config: {ttl: 30, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 960,
      synchronous_mode: quorum, member_slots_ttl: 20, slots: {archive: {type: physical}}, synchronous_mode_strict: false,
      synchronous_node_count: 1}, methods: [initdb], has_script: true, use_pg_rewind: true, pre_promote: true,
    has_tool: false, watchdog: false, poolers: false, has_consumer: false, one_disk: false, silent_power_cuts: false,
    witnesses: 0, voters_max: 5, adopts: nothing, look_ms_max: 0, reload_ms_max: 0, operation_ms_max: 25,
    wal_flush_ms_max: 0, ppm: [0, 0, 0], link_profile: {delay_min: 1, delay_max: 4, lost: 0, doubled: 0,
      late: 0}, operations_fail: 0, flush_ms_max: 8, start_ms_max: 800, copy_ms_max: 1500, stream_ms_max: 40,
    write_ms_max: 120, heal_at: 83542}
story:
  - {at_ms: 12113, fault: {wipe_state: {target: n0, ms: 45188}}}
  - {at_ms: 15518, fault: {stall_streams: {ms: 16049}}}
  - {at_ms: 22781, fault: {reinitialize: {target: n1}}}
  - {at_ms: 28992, fault: {power_cut: {target: leader, ms: 90000}}}
