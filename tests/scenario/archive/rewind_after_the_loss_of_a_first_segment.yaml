scenario: >-
  The first segment of timeline 2 is lost with its leader's disk, and the archive has the former
  primary's segment of timeline 1. After one rewind, that member streams from the third leader.
source: surus sim --seed 10000174240 --sites 2+2+witness
cluster:
  seed: 7
  nodes: 5
  heal_at: 60000
  adopts: running
  use_pg_rewind: true
  config: {ttl: 5, loop_wait: 1, retry_timeout: 1}
story:
  - {at_ms: 10000, fault: {isolate: {target: leader, ms: 35000}}}
  - {at_ms: 30000, fault: {remove_data: {target: leader}}}
environment:
  archive: {lag_ms: 1000}
  archiver_fails_ms: [14000, 35000]
