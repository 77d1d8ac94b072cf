scenario: >-
  A switchover to a site promotes a member there. A switchover without a site then stays in that site, and a
  switchover to a site that is down leaves the leader in place.
source: sites
cluster: {nodes: 5, sites: [dc1, dc1, dc2, dc2, dc3], heal_at: 90000}
story:
  - {at_ms: 15000, fault: {switch_to_site: {target: n4}}}
  - {at_ms: 24000, expect: {leader: n4}}
  - {at_ms: 24001, fault: {tag: {target: n2, tag: nofailover}}}
  - {at_ms: 27000, fault: {switch_to_site: {target: n2}}}
  - {at_ms: 36000, expect: {leader: n3}}
  - {at_ms: 36001, fault: {tag: {target: n2, tag: nothing}}}
  - {at_ms: 36002, fault: {tag: {target: n0, tag: failover_priority}}}
  - {at_ms: 40000, fault: switchover}
  - {at_ms: 50000, expect: {leader: n2, lost: 0}}
  - {at_ms: 50001, fault: {lose_site: {target: n0, ms: 30000}}}
  - {at_ms: 50002, fault: {switch_to_site: {target: n0}}}
  - {at_ms: 75000, expect: {leader: n2, lost: 0}}
