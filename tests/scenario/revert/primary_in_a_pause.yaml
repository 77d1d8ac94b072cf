scenario: >-
  A primary that was reverted during a pause refuses a restart, and is replaced after the pause.
cluster:
  config: {ttl: 10, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}
revert: {target: leader, snapshot_ms: 22000, at_ms: 30000, ms: 500}
story:
  - {at_ms: 19000, expect: {leader: n0}}
  - {at_ms: 20000, fault: {pause: {ms: 25000}}}
  - {at_ms: 35000, fault: {restart: {target: n0}}}
  - {at_ms: 44000, expect: {leader: none}}
  - {at_ms: 59000, expect: {leader: another, lost: 0, well: true}}
