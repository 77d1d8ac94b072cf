scenario: >-
  By default, commits wait for two standbys in other sites. A switchover can still name a replica in the primary's
  site, and the loss of that whole site then loses no commit.
source: promise P2
cluster: {nodes: 5, sites: [dc1, dc1, dc2, dc2, dc3], stream_ms_max: 400, write_ms_max: 30, heal_at: 70000}
story:
  - {at_ms: 15000, expect: {leader: n0, well: true}}
  - {at_ms: 15001, fault: {order: {target: n1, failover: false, in_ms: 0}}}
  - {at_ms: 24000, expect: {leader: n1, lost: 0}}
  - {at_ms: 29500, fault: {isolate: {target: n1, ms: 1000}}}
  - {at_ms: 30000, fault: {lose_site: {target: n1, ms: 30000}}}
  - {at_ms: 45000, expect: {leader: another, lost: 0}}
