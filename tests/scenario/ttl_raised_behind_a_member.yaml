scenario: >-
  The ttl is raised, but the other server has not learned of it yet. That server promises to wait
  for the shorter ttl, and the leader relies on no longer period.
source: conformance FS-24, FS-25
cluster: {seed: 5, nodes: 5, witnesses: 3, heal_at: 100000, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1, failsafe_mode: true}}
story:
  - {at_ms: 20000, expect: {leader: n0}}
  - {at_ms: 20001, fault: {cut_one_way: {from: 1, to: 2, ms: 38000}}}
  - {at_ms: 20001, fault: {cut_one_way: {from: 1, to: 3, ms: 38000}}}
  - {at_ms: 20001, fault: {cut_one_way: {from: 1, to: 4, ms: 38000}}}
  - {at_ms: 23000, fault: {patch: {ttl: 30}}}
  - {at_ms: 25000, fault: {cut_one_way: {from: 0, to: 2, ms: 65000}}}
  - {at_ms: 25000, fault: {cut_one_way: {from: 0, to: 3, ms: 65000}}}
  - {at_ms: 25000, fault: {cut_one_way: {from: 0, to: 4, ms: 65000}}}
