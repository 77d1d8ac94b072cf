scenario: A lagging replica is not promoted if the members know only the position of an earlier leader.
source: promise P2
cluster:
  {seed: 10000123920, nodes: 3, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 1048576,
      synchronous_mode: false, member_slots_ttl: 20, slots: {archive: {type: physical}}, synchronous_mode_strict: false,
      synchronous_node_count: 1, failsafe_mode: true}, methods: [initdb], has_script: true, use_pg_rewind: true,
    pre_promote: false, has_tool: false, watchdog: false, poolers: true, has_consumer: false, one_disk: false,
    silent_power_cuts: false, witnesses: 0, voters_max: 5, adopts: nothing, look_ms_max: 0, reload_ms_max: 0,
    operation_ms_max: 25, wal_flush_ms_max: 0, ppm: [0, 0, 0], link_profile: {delay_min: 1, delay_max: 4,
      lost: 0, doubled: 0, late: 0}, operations_fail: 0, flush_ms_max: 8, start_ms_max: 800, copy_ms_max: 1500,
    stream_ms_max: 40, write_ms_max: 120, heal_at: 43824}
story:
  - {at_ms: 6475, fault: {isolate: {target: leader, ms: 37349}}}
  - {at_ms: 22052, fault: {patch: {maximum_lag_on_failover: 960, synchronous_node_count: 2}}}
  - {at_ms: 25807, fault: {freeze: {target: leader, ms: 12555}}}
  - {at_ms: 26034, fault: {kill_daemon: {target: arbiter, back_ms: 1587}}}
  - {at_ms: 32238, fault: {isolate: {target: n0, ms: 1426}}}
environment:
  {wal_volume_bytes: 23050, checkpoint_ms: 0, archiver_fails_ms: null, rewind_fails_ms: 0, restore_free_bytes: null,
    tcp_backoff: false, slow_receiver: {node: 1, at_ms: 895, ms: 42929}}
