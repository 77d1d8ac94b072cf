scenario: >-
  The ttl is lowered while the leader's daemon is frozen, and its guard learns of the change only
  after the shorter lease has expired.
source: found by the simulator, seed 7000386
# A guard that receives the shorter ttl so late still needs time to stop PostgreSQL. No other member
# may become the leader until the old ttl has elapsed.
cluster:
  seed: 7000386
  config: {ttl: 30, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}
  has_script: true
  pre_promote: true
  link_profile: {delay_min: 1, delay_max: 50, lost: 9, doubled: 2, late: 9}
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 60000
story:
  - {at_ms: 11892, fault: {patch: {ttl: 2}}}
  - {at_ms: 12023, fault: {freeze: {target: leader, ms: 17691}}}
