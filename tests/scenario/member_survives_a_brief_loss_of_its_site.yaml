scenario: >-
  The primary and a replica lose power, and the other site takes over. The hosts return within ttl.
  The surviving replica has the most WAL, but is not promoted.
source: promise P1
cluster:
  seed: 1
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
- {at_ms: 29000, expect: {leader: n0}}
- {at_ms: 29500, fault: {power_cut: {target: n2, ms: 2000}}}
- {at_ms: 30000, fault: {power_cut: {target: n0, ms: 1500}}}
- {at_ms: 50000, expect: {leader: none}}
