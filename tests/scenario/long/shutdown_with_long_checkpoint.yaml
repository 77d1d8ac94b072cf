scenario: A shutdown checkpoint of three minutes ends cleanly, and the former primary is not copied again.
source: promise P9
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, nodes: 3, seed: 7, heal_at: 20000, write_ms_max: 2000, stream_ms_max: 400, use_pg_rewind: false}
long_steps:
  - {at_ms: 10000, step: shutdown, ms: 180000}
story:
  - {at_ms: 9950, expect: {leader: some, copies: 2}}
  - {at_ms: 10000, fault: {stop: {target: leader, ms: 1000}}}
  - {at_ms: 185000, expect: {leader: none}}
  - {at_ms: 215000, expect: {well: true, copies: 2, lost: 0}}
