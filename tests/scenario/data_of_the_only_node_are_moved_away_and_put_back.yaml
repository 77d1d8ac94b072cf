scenario: >-
  The only node's data directory is moved away, and is put back while the node waits for a leader to
  copy from. The node becomes the leader again.
source: a torture test run with real clusters
cluster: {seed: 19, nodes: 1, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 70000}
story:
  - {at_ms: 14000, expect: {leader: some}}
  - {at_ms: 14001, fault: {move_data: {target: n0, ms: 30000}}}
  - {at_ms: 43000, expect: {leader: none}}
  - {at_ms: 60000, expect: {leader: some, well: true, lost: 0}}
