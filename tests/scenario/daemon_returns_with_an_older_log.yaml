scenario: >-
  The leader's daemon is killed and restarts before its lease expires, but has not yet reapplied its
  own Raft log entries.
source: found by random scenarios
# On its disk, the last entry is written but not marked as committed, so its state shows no
# synchronous standby yet. It would start to wait for another standby while the Raft log still
# relies on the first. Commits acknowledged then would be lost in the next failure. A node therefore
# acts as the leader only after it has applied everything that the arbiter had when it responded.
cluster: {seed: 41402, nodes: 3, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}, stream_ms_max: 400, copy_ms_max: 500, flush_ms_max: 400, methods: [pitr], look_ms_max: 200, heal_at: 23976}
story:
  - {at_ms: 12000, fault: {reinitialize: {target: n0}}}
  - {at_ms: 13121, fault: {kill_daemon: {target: n0, back_ms: 1410}}}
  - {at_ms: 13526, fault: {stall_streams: {ms: 7514}}}
  - {at_ms: 14976, fault: {kill_daemon: {target: leader, back_ms: 3226}}}
