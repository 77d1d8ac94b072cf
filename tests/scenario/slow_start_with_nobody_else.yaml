scenario: >-
  The leader's PostgreSQL crashes and takes longer than primary_start_timeout to start, while both
  replicas lag.
source: conformance PR-11
cluster:
  seed: 77
  config: {synchronous_mode: false, ttl: 5, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 960, primary_start_timeout: 1}
  start_ms_max: 9000
  heal_at: 40000
story:
  - {at_ms: 11000, expect: {leader: some}}
  - {at_ms: 12000, fault: {stall_streams: {ms: 25000}}}
  - {at_ms: 15000, fault: {kill_postgres: {target: leader}}}
  - {at_ms: 39000, expect: {leader: same, well: true}}
