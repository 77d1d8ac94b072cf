scenario: no replica can stream, but the archive keeps them close enough to take over
cluster:
  config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 4800}
environment:
  archive: {}
story:
  - {at_ms: 10000, fault: {stall_streams: {ms: 40000}}}
  - {at_ms: 29000, expect: {leader: some}}
  - {at_ms: 30000, fault: {power_cut: {target: leader, ms: 30000}}}
  - {at_ms: 40000, expect: {leader: another}}
