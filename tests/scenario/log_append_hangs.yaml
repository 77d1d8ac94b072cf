scenario: >-
  The disk of the node that is both arbiter and leader hangs for a long time while its heartbeats
  continue. No write is lost, and no failover is required.
source: incident 6
cluster: {seed: 14, heal_at: 60000}
story:
  - {at_ms: 11900, expect: {leader: some}}
  - {at_ms: 12000, fault: {stick_disk: {target: leader, ms: 20000}}}
  - {at_ms: 31000, expect: {leader: some, lost: 0}}
  - {at_ms: 45000, expect: {well: true}}
