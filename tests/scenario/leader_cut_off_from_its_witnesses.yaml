scenario: >-
  The leader is partitioned from the witnesses, which can still reach the other server and elect it.
  With failsafe_mode, that server uses its lease only after its promise to the leader has expired.
source: conformance FS-26
cluster: {seed: 5, nodes: 5, witnesses: 3, heal_at: 60000, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1, failsafe_mode: true}}
story:
  - {at_ms: 20000, expect: {leader: some}}
  - {at_ms: 20001, fault: {cut_one_way: {from: 0, to: 2, ms: 15000}}}
  - {at_ms: 20001, fault: {cut_one_way: {from: 2, to: 0, ms: 15000}}}
  - {at_ms: 20001, fault: {cut_one_way: {from: 0, to: 3, ms: 15000}}}
  - {at_ms: 20001, fault: {cut_one_way: {from: 3, to: 0, ms: 15000}}}
  - {at_ms: 20001, fault: {cut_one_way: {from: 0, to: 4, ms: 15000}}}
  - {at_ms: 20001, fault: {cut_one_way: {from: 4, to: 0, ms: 15000}}}
  - {at_ms: 34000, expect: {leader: another}}
