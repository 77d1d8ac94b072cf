scenario: >-
  The leader's site loses power. Commits waited for the other site, which takes over with all of them.
source: sites
cluster:
  nodes: 5
  witnesses: 1
  sites: [dc1, dc1, dc2, dc2, dc3]
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true, synchronous_cross_site: remote_only}
story:
  - {at_ms: 20000, expect: {leader: some, well: true}}
  - {at_ms: 20001, fault: {lose_site: {target: leader, ms: 15000}}}
  - {at_ms: 25000, expect: {leader: another, lost: 0}}
  - {at_ms: 59000, expect: {leader: same, lost: 0, well: true}}
