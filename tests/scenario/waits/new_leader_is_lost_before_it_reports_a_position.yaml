scenario: >-
  A new leader is lost before it reports a position. The start of its timeline bounds the lag of its
  successor.
source: promise P2
cluster:
  seed: 10000124202
  config: {ttl: 3, loop_wait: 1, maximum_lag_on_failover: 960}
  methods: [pitr]
  has_script: false
  pre_promote: true
  look_ms_max: 1500
  operation_ms_max: 300
  wal_flush_ms_max: 5
  ppm: [-806, -846, 0]
  stream_ms_max: 15
  write_ms_max: 30
story:
- {at_ms: 1, fault: {cut_one_way: {from: 2, to: 0, ms: 4167}}}
- {at_ms: 10945, fault: {reinitialize: {target: leader}}}
- {at_ms: 11687, fault: {freeze: {target: n0, ms: 2975}}}
- {at_ms: 15678, fault: {isolate: {target: leader, ms: 5566}}}
environment:
  slow_receiver: {node: 2, at_ms: 3009, ms: 28931}
