scenario: >-
  A reverted primary starts while nobody knows of its later WAL. The returning standby has the only
  copy of that WAL, and neither streams nor replays the archive until the operator rebuilds it.
source: promise P4
cluster:
  witnesses: 1
  config: {synchronous_mode: false, ttl: 10, loop_wait: 1, retry_timeout: 1}
revert: {target: leader, snapshot_ms: 16000, at_ms: 50000, ms: 500, data_only: true}
story:
  - {at_ms: 19000, expect: {leader: n0}}
  - {at_ms: 49990, fault: {power_cut: {target: n1, ms: 12000}}}
  - {at_ms: 49990, fault: {power_cut: {target: n2, ms: 500}}}
  - {at_ms: 70000, expect: {leader: n0, upstreams: {n1: none}, states: {n1: standby.protecting_wal}}}
  # The primary has now written beyond the end of the standby's WAL.
  - {at_ms: 100000, fault: {kill_daemon: {target: n1, back_ms: 500}}}
  - {at_ms: 110000, expect: {upstreams: {n1: none}, states: {n1: standby.protecting_wal}}}
  - {at_ms: 111000, fault: {reinitialize: {target: n1}}}
  - {at_ms: 130000, expect: {well: true, upstreams: {n1: n0}}}
