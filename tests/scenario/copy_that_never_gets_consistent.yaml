scenario: >-
  The leader is partitioned while a replica copied from it starts, and the replica needs WAL that no
  member has.
source: found by random scenarios
# The replica's PostgreSQL runs but never accepts connections, so the replica is rebuilt.
cluster: {seed: 1187, nodes: 3, config: {ttl: 3, loop_wait: 1, retry_timeout: 1}, stream_ms_max: 1500, flush_ms_max: 400, start_ms_max: 3000, methods: [pitr], heal_at: 15011}
story:
  - {at_ms: 12000, fault: {reinitialize: {target: n0}}}
  - {at_ms: 12693, fault: {isolate: {target: leader, ms: 6606}}}
  - {at_ms: 13371, fault: {wipe_state: {target: n2, ms: 2804}}}
