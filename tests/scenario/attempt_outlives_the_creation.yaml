scenario: >-
  The server from a node's bootstrap attempt is still running when another node has initialized the
  cluster.
source: found by the simulator, seed 249069
# The attempt could not be stopped, its lease expired while the host was suspended, and its server
# was in recovery. That server neither belongs to the cluster nor can be followed. It is stopped and
# replaced by a new replica.
cluster:
  seed: 249069
  nodes: 3
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 960, synchronous_mode: true, synchronous_mode_strict: false, synchronous_node_count: 1}
  methods: [pitr]
  ppm: [4900, -4318, 0]
  link_profile: {delay_min: 1, delay_max: 27, lost: 18, doubled: 19, late: 39}
  stream_ms_max: 40
  write_ms_max: 400
  heal_at: 15579
story:
  - {at_ms: 1, fault: {cut_one_way: {from: 0, to: 2, ms: 5616}}}
  - {at_ms: 7568, fault: {sleep: {target: n2, ms: 638}}}
  - {at_ms: 7592, fault: {fail_operations: {target: leader, count: 2}}}
  - {at_ms: 9090, fault: {sleep: {target: leader, ms: 2850}}}
