scenario: >-
  The remote site stops accepting writes, and two leaders are promoted in succession at this site.
source: found by the simulator, seed 226
# The first leader fails before any member has learned of its timeline. The timeline ID reserved for
# it in the Raft log prevents the second leader from using the same ID.
cluster:
  seed: 226
  nodes: 5
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 960, standby_cluster: {host: elsewhere, port: 5432}}
  ppm: [1302, 3363, -4900, 1014, 0]
  link_profile: {delay_min: 1, delay_max: 4, lost: 0, doubled: 0, late: 0}
  operations_fail: 26
  stream_ms_max: 15
  write_ms_max: 30
  heal_at: 56000
story:
  - {at_ms: 5025, fault: {restart: {target: n0}}}
  - {at_ms: 5207, fault: {fail_operations: {target: leader, count: 1}}}
  - {at_ms: 6710, fault: {reinitialize: {target: n0}}}
  - {at_ms: 8219, fault: {cancel_build: {target: n0}}}
  - {at_ms: 9193, fault: {remote_down: {ms: 3894}}}
  - {at_ms: 11825, fault: {sites_change: {ms: 18674}}}
  - {at_ms: 11992, fault: {isolate: {target: leader, ms: 4555}}}
  - {at_ms: 36532, fault: {sites_change: {ms: 25000}}}
  - {at_ms: 37600, fault: {isolate: {target: n1, ms: 6000}}}
