scenario: >-
  Commits do not wait for the synchronous standby, which falls behind. All hosts lose power. The
  standby is not promoted, and the primary returns with every commit.
source: promise P2
cluster:
  witnesses: 1
  config: {ttl: 3, loop_wait: 1, synchronous_mode: quorum, maximum_lag_on_failover: 960, primary_start_timeout: 5}
environment: {local_commits: true}
story:
  - {at_ms: 15000, expect: {leader: n0}}
  - {at_ms: 15001, fault: {stall_streams: {ms: 9000}}}
  - {at_ms: 23000, fault: {power_cut: {target: n0, ms: 30000}}}
  - {at_ms: 23000, fault: {power_cut: {target: n1, ms: 2000}}}
  - {at_ms: 23000, fault: {power_cut: {target: n2, ms: 2000}}}
  - {at_ms: 50000, expect: {leader: none}}
  - {at_ms: 70000, expect: {leader: n0, lost: 0}}
