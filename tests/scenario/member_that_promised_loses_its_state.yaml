scenario: >-
  The server that gave the leader a failsafe promise loses its state directory. The witnesses elect
  it because they cannot reach the leader. The server waits for the longest time that it may have
  promised.
source: conformance FS-24
cluster: {seed: 5, nodes: 5, witnesses: 3, heal_at: 80000, config: {synchronous_mode: false, ttl: 10, loop_wait: 1, retry_timeout: 1, failsafe_mode: true}}
story:
  - {at_ms: 20000, expect: {leader: n0}}
  - {at_ms: 20001, fault: {cut_one_way: {from: 0, to: 2, ms: 45000}}}
  - {at_ms: 20001, fault: {cut_one_way: {from: 2, to: 0, ms: 45000}}}
  - {at_ms: 20001, fault: {cut_one_way: {from: 0, to: 3, ms: 45000}}}
  - {at_ms: 20001, fault: {cut_one_way: {from: 3, to: 0, ms: 45000}}}
  - {at_ms: 20001, fault: {cut_one_way: {from: 0, to: 4, ms: 45000}}}
  - {at_ms: 20001, fault: {cut_one_way: {from: 4, to: 0, ms: 45000}}}
  - {at_ms: 29000, fault: {wipe_state: {target: n1, ms: 300}}}
