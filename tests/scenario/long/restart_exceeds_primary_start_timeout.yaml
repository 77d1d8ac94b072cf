scenario: A standby takes over when a requested restart has exceeded primary_start_timeout once.
source: promise P10
cluster: {nodes: 3, seed: 7, heal_at: 20000, write_ms_max: 2000, stream_ms_max: 400,
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, primary_start_timeout: 40}}
long_steps:
  - {at_ms: 10000, step: recovery, ms: 7200000}
story:
  - {at_ms: 9950, expect: {leader: some}}
  - {at_ms: 10000, fault: {restart: {target: leader}}}
  - {at_ms: 48000, expect: {leader: none}}
  - {at_ms: 60000, expect: {leader: another, lost: 0}}
