scenario: >-
  All hosts lose power after the primary has released its lease for a requested failover. The other
  site takes over. Only a request after that takeover overrides peer_cluster.
source: promise P1
cluster:
  seed: 1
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
- {at_ms: 20000, fault: {sites_change: {ms: 30000}}}
- {at_ms: 30000, fault: {order: {target: n1, failover: true, in_ms: 0}}}
- {at_ms: 31897, fault: {power_cut: {target: n0, ms: 500}}}
- {at_ms: 31897, fault: {power_cut: {target: n1, ms: 500}}}
- {at_ms: 31897, fault: {power_cut: {target: n2, ms: 500}}}
- {at_ms: 42000, expect: {leader: none}}
- {at_ms: 43000, fault: {order: {target: n1, failover: true, in_ms: 0}}}
- {at_ms: 50000, expect: {leader: n1}}
