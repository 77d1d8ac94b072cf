scenario: >-
  During a pause, the standby_cluster section is added by mistake and removed again. The leader
  accepted writes throughout, so its WAL position still constrains the next leader election.
source: found by random scenarios
cluster:
  seed: 7
  nodes: 3
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 960, synchronous_mode: false, standby_cluster: {host: elsewhere, port: 5432}}
  heal_at: 40000
story:
- at_ms: 9000
  fault: {sites_change: {ms: 60000}}
- at_ms: 15000
  fault: {section_slips: {ms: 3000}}
- at_ms: 17000
  fault: {pause: {ms: 2500}}
- at_ms: 18500
  fault: {section_slips: {ms: 60000}}
- at_ms: 21000
  fault: {stall_streams: {ms: 15000}}
- at_ms: 26000
  fault: {power_cut: {target: leader, ms: 12000}}
