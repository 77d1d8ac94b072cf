scenario: >-
  A new replica starts after the leader has archived its new history, but before it has reported
  that timeline. The replica gets a fixed target, and is restarted to follow the new timeline.
source: surus sim --seed 10000186374
cluster:
  {seed: 10000186374, nodes: 5, config: {ttl: 30, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 1048576,
      synchronous_mode: false, member_slots_ttl: 20, slots: {archive: {type: physical}}, synchronous_mode_strict: false,
      synchronous_node_count: 2}, methods: [pitr], has_script: false, use_pg_rewind: true, pre_promote: false,
    has_tool: false, watchdog: false, poolers: true, has_consumer: false, one_disk: false, silent_power_cuts: false,
    witnesses: 0, voters_max: 3, adopts: nothing, look_ms_max: 0, reload_ms_max: 0, operation_ms_max: 2500,
    wal_flush_ms_max: 5, ppm: [-4900, 2330, 0, -4444, -554],
    link_profile: {delay_min: 1, delay_max: 27, lost: 32, doubled: 24, late: 21}, operations_fail: 0, flush_ms_max: 8,
    start_ms_max: 800, copy_ms_max: 1500, stream_ms_max: 40, write_ms_max: 400, heal_at: 52208}
story:
  - {at_ms: 6979, fault: {freeze: {target: n2, ms: 68340}}}
  - {at_ms: 15358, fault: switchover}
  - {at_ms: 20447, fault: {remove_alive: {target: n3, ms: 18115}}}
  - {at_ms: 22765, fault: {freeze: {target: leader, ms: 29443}}}
environment:
  {wal_volume_bytes: null, checkpoint_ms: 0, archiver_fails_ms: null, rewind_fails_ms: 0, restore_free_bytes: null,
    tcp_backoff: true, archive: {lag_ms: 0, hangs_ms: [21851, 52208]}}
