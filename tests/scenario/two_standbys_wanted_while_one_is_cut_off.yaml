scenario: >-
  The number of synchronous standbys is raised from one to two while one standby is partitioned, and
  the leader fails. The other standby becomes the leader.
source: a mutation (the quorum includes standbys that lack previously acknowledged commits)
# The Raft log must not yet record that both standbys have all commits. Otherwise the partitioned
# standby could be elected on its own report alone.
cluster: {seed: 7, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: quorum}, write_ms_max: 20, heal_at: 25000}
story:
  - {at_ms: 12000, fault: {isolate: {target: n1, ms: 3000}}}
  - {at_ms: 12100, fault: {patch: {synchronous_node_count: 2}}}
  - {at_ms: 14300, fault: {power_cut: {target: n0, ms: 10000}}}
  - {at_ms: 24000, expect: {leader: n2, lost: 0}}
