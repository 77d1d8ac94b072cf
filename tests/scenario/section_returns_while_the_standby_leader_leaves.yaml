scenario: >-
  The standby_cluster section is removed, restored and removed again while the standby leader is
  leaving standby mode. The remote site is promoted in the meantime.
source: found by the simulator, clustered scenario 208039
# The conditions for promotion were evaluated under the previous configuration.
cluster:
  seed: 208039
  nodes: 3
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 1048576, synchronous_mode: false, standby_cluster: {host: elsewhere, port: 5432}}
  operation_ms_max: 300
  flush_ms_max: 400
  start_ms_max: 400
  heal_at: 22196
story:
  - {at_ms: 10223, fault: {kill_daemon: {target: leader, back_ms: 9558}}}
  - {at_ms: 10795, fault: {sites_change: {ms: 2700}}}
  - {at_ms: 14164, fault: {stall_streams: {ms: 8101}}}
  - {at_ms: 17848, fault: {section_slips: {ms: 7708}}}
  - {at_ms: 18196, fault: {section_slips: {ms: 1644}}}
