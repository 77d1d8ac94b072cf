scenario: >-
  All members are rewound after the other site has taken over. In the next handover, PostgreSQL
  crashes during the promotion. The synchronous set must not name only the replaced copies.
source: promise P11
cluster:
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    synchronous_mode: true
    standby_cluster: {host: elsewhere, port: 5432}
    peer_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
story:
- {at_ms: 15000, fault: {sites_change: {ms: 30000}}}
- {at_ms: 24000, fault: {remote_down: {ms: 1100}}}
- {at_ms: 25000, fault: {power_cut: {target: n0, ms: 500}}}
- {at_ms: 25000, fault: {power_cut: {target: n1, ms: 500}}}
- {at_ms: 25000, fault: {power_cut: {target: n2, ms: 500}}}
- {at_ms: 70000, fault: {sites_change: {ms: 20000}}}
- {at_ms: 70500, fault: {kill_postgres: {target: leader}}}
