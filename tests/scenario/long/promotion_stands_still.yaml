scenario: A promotion that stands still is abandoned, and the cluster elects a leader again.
source: promise P9
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, nodes: 3, seed: 7, heal_at: 20000, write_ms_max: 2000, stream_ms_max: 400}
long_steps:
  - {at_ms: 10000, step: promotion, ms: 7200000, progress_ms: 20000}
story:
  - {at_ms: 10000, fault: {power_cut: {target: leader, ms: 9000}}}
  - {at_ms: 135000, expect: {leader: none}}
  - {at_ms: 175000, expect: {well: true}}
