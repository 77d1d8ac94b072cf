scenario: more than 64 promotions fail, and a backup from before the outage still reaches the newest commit
source: a restore to the latest timeline ends at the first ID that has no history file
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, write_ms_max: 1000, stream_ms_max: 200}
environment:
  archive: {}
  promotion_fails_ms: [20000, 2300000]
story:
  - {at_ms: 19000, expect: {leader: some, timeline: 1}}
  - {at_ms: 20000, fault: {power_cut: {target: leader, ms: 2300000}}}
  - {at_ms: 2299000, expect: {leader: none}}
