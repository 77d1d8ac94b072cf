scenario: >-
  A member receives the WAL position of the new leader of a former standby cluster while its own
  disk hangs and its Raft log still shows a standby cluster. The member retains that position.
source: surus sim --seed 3022630 --clustered; rewritten with n0 as the only eligible member
# If n1 is the arbiter, it answers no renewals while its disk hangs. The ttl is longer than the
# hang.
cluster: {seed: 3022630, config: {ttl: 10, loop_wait: 1, retry_timeout: 1, standby_cluster: {host: elsewhere, port: 5432}}, heal_at: 35000}
story:
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n2, tag: nofailover}}}
  - {at_ms: 20000, fault: {stick_disk: {target: n1, ms: 4000}}}
  - {at_ms: 20050, fault: {sites_change: {ms: 60000}}}
  - {at_ms: 30000, expect: {leader: n0}}
