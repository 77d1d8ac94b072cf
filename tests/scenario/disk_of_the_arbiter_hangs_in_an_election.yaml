scenario: >-
  An arbiter that cannot write its Raft log gives way, so that the elected member can use its lease.
source: promise P10
cluster:
  seed: 2
  config: {synchronous_mode: false, ttl: 30}
  witnesses: 2
  flush_ms_max: 600
story:
- {at_ms: 4347, fault: {isolate: {target: leader, ms: 69953}}}
- {at_ms: 67819, fault: {stick_disk: {target: arbiter, ms: 110191}}}
