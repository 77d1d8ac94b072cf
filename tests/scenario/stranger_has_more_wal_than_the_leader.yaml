scenario: >-
  A server of a different cluster runs under a synchronous standby's name and has more WAL than the
  leader. The Raft log does not record it as a synchronous standby.
source: a mutation (a server with another cluster's data is accepted as a synchronous standby)
# The leader's disk hangs in the meantime, so the replication connection of the replaced replica
# shows that it has all WAL.
cluster: {seed: 8, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}, write_ms_max: 400, wal_flush_ms_max: 5, one_disk: true, heal_at: 15000}
story:
  - {at_ms: 5693, fault: {stick_disk: {target: n0, ms: 2200}}}
  - {at_ms: 5773, fault: {stranger: {target: n1, runs: true}}}
