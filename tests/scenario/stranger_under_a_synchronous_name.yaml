scenario: >-
  A server of a different cluster runs under a synchronous standby's name before the Raft log
  records that standby as synchronous.
source: found by the simulator, seed 208203
# The leader still shows the replication connection of the replaced replica. Only the member itself
# knows which cluster its data belongs to.
cluster:
  seed: 208203
  nodes: 3
  config: {ttl: 2, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 960, synchronous_mode: true, synchronous_mode_strict: true, synchronous_node_count: 1}
  link_profile: {delay_min: 1, delay_max: 4, lost: 0, doubled: 0, late: 0}
  wal_flush_ms_max: 5
  flush_ms_max: 347
  stream_ms_max: 400
  write_ms_max: 400
  heal_at: 7411
story:
  - {at_ms: 6411, fault: {stranger: {target: n1, runs: true}}}
