scenario: >-
  A switchover waits for a long checkpoint while the replicas take turns in being ahead. The leader
  does not write a journal record for each change.
source: found by the simulator, seed 10000154303
cluster: {config: {ttl: 2, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, stream_ms_max: 1500, write_ms_max: 400, heal_at: 17000}
story:
  - {at_ms: 16000, fault: switchover}
long_steps:
  - {at_ms: 15500, step: checkpoint, ms: 900000}
