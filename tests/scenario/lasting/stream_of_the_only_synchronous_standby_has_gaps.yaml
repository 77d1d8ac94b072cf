scenario: >-
  One standby writes a long checkpoint before it stops, and the stream of the other is often
  interrupted. That standby leaves and rejoins the synchronous set at a bounded rate.
source: surus sim --seed 10000163423 --clustered
cluster:
  seed: 10000163423
  heal_at: 18786
  stream_ms_max: 1500
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}
long_steps:
  - {at_ms: 11576, step: checkpoint, ms: 893441}
story:
  - {at_ms: 17786, fault: {stop: {target: n2, ms: 10680}}}
