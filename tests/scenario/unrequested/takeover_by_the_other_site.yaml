scenario: The other site does not take over from a promoted cluster that loses power.
cluster:
  nodes: 1
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, standby_cluster: {host: remote}, peer_cluster: {host: remote}}
story:
  - {at_ms: 20000, fault: promote_cluster}
  - {at_ms: 30000, fault: {power_cut: {target: n0, ms: 5000}}}
  - {at_ms: 70000, expect: {leader: n0, standby_leader: none}}
