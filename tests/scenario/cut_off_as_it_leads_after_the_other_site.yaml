scenario: >-
  A leader with a synchronous standby follows the remote site for a while and is then promoted again
  under the same lease. It is partitioned during the promotion, but has already named its first
  standby. That standby has all acknowledged commits, and becomes the leader.
source: surus sim --seed 4000800
cluster: {seed: 7, nodes: 3, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true, standby_cluster: {host: elsewhere, port: 5432}}, heal_at: 60000}
story:
  - {at_ms: 10000, fault: {sites_change: {ms: 8000}}}
  - {at_ms: 17000, expect: {leader: n0, timeline: 2}}
  - {at_ms: 26000, fault: {sites_change: {ms: 60000}}}
  # n0 is being promoted.
  - {at_ms: 27500, fault: {isolate: {target: n0, ms: 15000}}}
  - {at_ms: 28500, expect: {leader: n0, timeline: 4}}
  - {at_ms: 41000, expect: {leader: another, lost: 0}}
  - {at_ms: 75000, expect: {leader: some, lost: 0}}
