scenario: >-
  The leader's state directory is lost while its PostgreSQL is in crash recovery, still under its
  guard.
source: found by the simulator
# The guard is left over. Its server is not responding yet but was started as a primary, so the
# guard is not disarmed until that server has been stopped.
cluster: {seed: 50176, config: {ttl: 5, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}, flush_ms_max: 400, start_ms_max: 3000, heal_at: 16000}
story:
  - {at_ms: 10420, fault: {isolate: {target: leader, ms: 3323}}}
  - {at_ms: 11784, fault: {kill_postgres: {target: leader}}}
  - {at_ms: 12000, fault: {wipe_state: {target: leader, ms: 258}}}
