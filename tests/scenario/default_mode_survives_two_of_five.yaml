scenario: By default, five servers survive the loss of the primary and of a replica, and lose no commit.
source: promise P2
cluster: {nodes: 5, heal_at: 60000}
story:
  - {at_ms: 15000, expect: {leader: n0, well: true}}
  - {at_ms: 20000, fault: {isolate: {target: n0, ms: 30000}}}
  - {at_ms: 20000, fault: {power_cut: {target: n1, ms: 30000}}}
  - {at_ms: 35000, expect: {leader: another, lost: 0}}
