scenario: >-
  The only repaired member is lost during a handover. The diverged member that is elected cannot be
  repaired, and gives way when the repaired member returns.
source: promise P11
cluster:
  config:
    synchronous_mode: false
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster: {host: elsewhere, port: 5432}
    peer_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
story:
- {at_ms: 21000, fault: {remote_failover: {lost_records: 4}}}
- {at_ms: 28000, fault: {fail_step: {target: n1, step: rejoin.stopping, ms: 30000}}}
- {at_ms: 29000, fault: {sites_change: {ms: 40000}}}
- {at_ms: 29001, fault: {power_cut: {target: leader, ms: 8000}}}
- {at_ms: 36000, expect: {leader: none, promotions: 0}}
- {at_ms: 50000, expect: {leader: n0, standby_leader: none}}
