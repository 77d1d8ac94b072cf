scenario: >-
  The leader performs a switchover and is partitioned before it learns that it no longer holds the
  lease.
source: found by the simulator, seed 54653
# The lease would have remained valid for most of the ttl. A node that has asked to release its
# lease never relies on that lease again.
cluster:
  seed: 54653
  config: {synchronous_mode: false, ttl: 30, loop_wait: 1, retry_timeout: 1}
  methods: [pitr]
  ppm: [4900, 4900, 4900]
  link_profile: {delay_min: 1, delay_max: 43, lost: 19, doubled: 16, late: 26}
  stream_ms_max: 15
  write_ms_max: 30
  heal_at: 162901
story:
  - {at_ms: 14128, fault: switchover}
  - {at_ms: 15317, fault: {cut_one_way: {from: 2, to: 0, ms: 29313}}}
  - {at_ms: 15800, fault: {isolate: {target: n0, ms: 28830}}}
