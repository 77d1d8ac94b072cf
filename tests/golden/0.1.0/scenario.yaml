scenario: >-
  A node's own attempt to create the cluster still runs when another has created it.
source: found by the simulator, seed 249069
# The attempt could not be stopped, its lease ran out while the host was suspended, and its server was in
# recovery: neither the cluster's nor anybody's to follow. It is ended, and a copy takes its place.
cluster:
  seed: 249069
  nodes: 3
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 960, synchronous_mode: true, synchronous_mode_strict: false, synchronous_node_count: 1}
  methods: [pitr]
  ppm: [4900, -4318, 0]
  weather: {delay_min: 1, delay_max: 27, lost: 18, doubled: 19, late: 39}
  stream_ms_max: 40
  write_ms_max: 400
  heal_at: 15579
story:
  - {at_ms: 1, fault: {cut_one_way: {from: 0, to: 2, ms: 5616}}}
  - {at_ms: 7568, fault: {sleep: {whom: n2, ms: 638}}}
  - {at_ms: 7592, fault: {fail_deeds: {whom: leader, count: 2}}}
  - {at_ms: 9090, fault: {sleep: {whom: leader, ms: 2850}}}
