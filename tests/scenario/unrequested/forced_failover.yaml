scenario: No failover is forced after the only complete copy was lost.
cluster:
  heal_at: 41000
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 960}
story:
  - {at_ms: 20000, fault: {stall_streams: {ms: 20500}}}
  - {at_ms: 40000, fault: {lose_data: {target: leader}}}
  - {at_ms: 85000, expect: {leader: none}}
