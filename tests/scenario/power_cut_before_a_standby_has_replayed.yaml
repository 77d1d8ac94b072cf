scenario: >-
  All hosts lose power, and the leader's host stays down. With quorum commit, the new leader is the
  standby that has yet to replay the last commits, not the standby that never received them.
source: found by reading the code
# n2 is partitioned while only n1 acknowledges commits. After its restart, n1 reports only part of
# the WAL that it has.
cluster:
  seed: 3
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: quorum}
  write_ms_max: 20
  heal_at: 60000
story:
  - {at_ms: 14900, expect: {leader: n0}}
  - {at_ms: 15400, fault: {isolate: {target: n2, ms: 900}}}
  - {at_ms: 15900, fault: {delay_replay: {target: n1, ms: 40000}}}
  - {at_ms: 16000, fault: {power_cut: {target: n0, ms: 300000}}}
  - {at_ms: 16000, fault: {power_cut: {target: n1, ms: 500}}}
  - {at_ms: 50000, expect: {leader: n1, lost: 0}}
