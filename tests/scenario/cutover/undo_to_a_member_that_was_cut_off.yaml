scenario: >-
  An undo promotes the former primary, which had found that it diverges from the restored data.
source: promise P5
cluster:
  seed: 649
  config: {ttl: 2, loop_wait: 1, retry_timeout: 1}
  methods: [pitr, initdb]
  ppm: [4900, -4900, 4900]
  link_profile: {delay_min: 1, delay_max: 47, lost: 1, doubled: 18, late: 8}
  flush_ms_max: 279
  stream_ms_max: 400
  write_ms_max: 400
  heal_at: 41306
story:
- {at_ms: 8629, fault: {isolate: {target: leader, ms: 32677}}}
cutovers:
- {at_ms: 10936, request: restore}
- {at_ms: 12249, request: switch}
- {at_ms: 14108, request: undo}
- {at_ms: 16291, request: finish}
