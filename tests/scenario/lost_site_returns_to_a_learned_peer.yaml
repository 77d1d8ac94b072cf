scenario: >-
  All hosts lose power, and the other site takes over. Without peer_cluster, the returning site
  reads the record of the site that it has learned, and starts no primary.
source: promise P11
cluster:
  seed: 1
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
story:
- {at_ms: 20000, fault: {sites_change: {ms: 60000}}}
- {at_ms: 29900, fault: {kill_postgres: {target: leader}}}
- {at_ms: 30000, fault: {power_cut: {target: n0, ms: 500}}}
- {at_ms: 30000, fault: {power_cut: {target: n1, ms: 500}}}
- {at_ms: 30000, fault: {power_cut: {target: n2, ms: 500}}}
- {at_ms: 45000, expect: {leader: none}}
