scenario: >-
  A node's Raft address changes, and the arbiter fails. Without the moved node, there is no majority
  to commit its new address. The leader reaches the node at the address supplied by the operator.
source: conformance CON-10
cluster: {seed: 7, heal_at: 70000}
story:
  - {at_ms: 15000, expect: {leader: n0, voters: 3}}
  - {at_ms: 15100, fault: {move_node: {target: n1}}}
  - {at_ms: 15200, fault: {power_cut: {target: n2, ms: 40000}}}
  - {at_ms: 30000, expect: {leader: some}}
  - {at_ms: 90000, expect: {leader: some, voters: 3, well: true}}
