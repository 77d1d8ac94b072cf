scenario: The peer does not hand over when the faults end.
cluster:
  heal_at: 20000
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, standby_cluster: {host: remote}, peer_cluster: {host: remote}}
story:
  - {at_ms: 40000, expect: {promotions: 0}}
