scenario: >-
  An arbiter that cannot write its Raft log gives way although a membership change is pending.
source: promise P10
cluster:
  seed: 1
  nodes: 5
  config: {synchronous_mode: false, ttl: 10}
story:
- {at_ms: 20000, fault: {stick_disk: {target: arbiter, ms: 100000}}}
- {at_ms: 20500, fault: {stop: {target: n2, ms: 5000}}}
- {at_ms: 30000, fault: {power_cut: {target: leader, ms: 90000}}}
