scenario: A promotion that replays WAL for five minutes is awaited.
source: promise P9
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, nodes: 3, seed: 7, heal_at: 20000, write_ms_max: 2000, stream_ms_max: 400}
long_steps:
  - {at_ms: 10000, step: promotion, ms: 300000}
story:
  - {at_ms: 9950, expect: {leader: some}}
  - {at_ms: 10000, fault: {power_cut: {target: leader, ms: 9000}}}
  - {at_ms: 305000, expect: {leader: none}}
  - {at_ms: 335000, expect: {leader: another, promotions: 2}}
