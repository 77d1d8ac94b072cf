scenario: primary_stop_timeout ends a shutdown that makes progress.
source: promise P9
cluster: {nodes: 3, seed: 7, heal_at: 20000, write_ms_max: 2000, stream_ms_max: 400,
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true, primary_stop_timeout: 20}}
long_steps:
  - {at_ms: 10000, step: shutdown, ms: 7200000}
story:
  - {at_ms: 10000, fault: {restart: {target: leader}}}
  - {at_ms: 28000, expect: {leader: none}}
  - {at_ms: 45000, expect: {well: true, lost: 0}}
