scenario: A standby takes over from a primary whose crash recovery exceeds primary_start_timeout.
source: promise P9
cluster: {nodes: 3, seed: 7, heal_at: 20000, write_ms_max: 2000, stream_ms_max: 400,
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, primary_start_timeout: 40}}
long_steps:
  - {at_ms: 10000, step: recovery, ms: 7200000}
story:
  - {at_ms: 9950, expect: {leader: some}}
  - {at_ms: 10000, fault: {kill_postgres: {target: leader}}}
  - {at_ms: 48000, expect: {leader: none}}
  - {at_ms: 65000, expect: {leader: another}}
