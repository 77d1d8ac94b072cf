scenario: >-
  All hosts lose power just after the grant of a switchover, and the other site takes over. The
  successor applies that grant after its reboot. Only a later failover overrides peer_cluster.
source: promise P11
cluster:
  seed: 53
  look_ms_max: 300
  config:
    synchronous_mode: false
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster: {host: elsewhere, port: 5432}
    peer_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
story:
- {at_ms: 19901, fault: {sites_change: {ms: 30000}}}
- {at_ms: 29954, fault: switchover}
- {at_ms: 31908, fault: {power_cut: {target: n2, ms: 500}}}
- {at_ms: 31909, fault: {power_cut: {target: n1, ms: 500}}}
- {at_ms: 31961, fault: {power_cut: {target: n0, ms: 500}}}
- {at_ms: 42000, expect: {leader: none}}
- {at_ms: 43000, fault: {order: {target: n1, failover: true, in_ms: 0}}}
- {at_ms: 50000, expect: {leader: n1}}
