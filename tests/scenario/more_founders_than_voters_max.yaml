scenario: >-
  Seven nodes form a Raft cluster together, and their configuration files allow three voters.
source: a real cluster of eleven nodes
cluster: {seed: 5, nodes: 7, voters_max: 3, heal_at: 21000}
story:
  - {at_ms: 20000, expect: {leader: some, voters: 3, promotions: 1}}
