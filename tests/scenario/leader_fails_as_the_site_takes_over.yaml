scenario: >-
  The standby leader fails between the recorded promotion and its first write. No member that lags
  behind the handover token replaces it.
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
- {at_ms: 15000, fault: {delay_replay: {target: n1, ms: 12000}}}
- {at_ms: 15000, fault: {delay_replay: {target: n2, ms: 12000}}}
- {at_ms: 15001, fault: {kill_postgres: {target: n1}}}
- {at_ms: 15001, fault: {kill_postgres: {target: n2}}}
- {at_ms: 20000, fault: {sites_change: {ms: 30000}}}
- {at_ms: 21200, fault: {power_cut: {target: leader, ms: 20000}}}
- {at_ms: 40000, expect: {leader: none}}
