scenario: A member that cannot write its Raft log is not elected a second time.
source: promise P7
cluster:
  seed: 1
  nodes: 5
  config: {synchronous_mode: false, ttl: 10}
story:
- {at_ms: 20000, expect: {leader: n0}}
- {at_ms: 20100, fault: {stall_streams: {ms: 4000}}}
- {at_ms: 21000, fault: {stick_disk: {target: n1, ms: 80000}}}
- {at_ms: 22000, fault: {power_cut: {target: leader, ms: 79000}}}
- {at_ms: 50000, expect: {leader: another}}
