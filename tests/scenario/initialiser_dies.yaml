scenario: >-
  The node that initializes the cluster crashes twice during initialization. The cluster is
  initialized exactly once.
source: incident 14
cluster: {seed: 17, heal_at: 60000}
story:
  - {at_ms: 4000, fault: {kill_daemon: {target: leader, back_ms: 1500}}}
  - {at_ms: 6500, fault: {kill_daemon: {target: leader, back_ms: 5000}}}
  - {at_ms: 59000, expect: {leader: some, well: true, initialized: true}}
