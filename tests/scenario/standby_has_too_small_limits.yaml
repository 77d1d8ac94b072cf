scenario: >-
  A standby pauses replay because max_connections was raised on the primary first. The standby is
  left alone while the cluster is paused, and is restarted afterwards.
source: tests/cluster/replication/settings.rs
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, seed: 5, nodes: 3, heal_at: 40000}
story:
  - {at_ms: 14900, expect: {leader: n0, well: true}}
  - {at_ms: 15000, fault: {pause: {ms: 20000}}}
  - {at_ms: 20000, fault: {exceed_limits: {target: n1}}}
  - {at_ms: 34000, expect: {leader: n0, well: false}}
