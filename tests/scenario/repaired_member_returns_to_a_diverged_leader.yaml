scenario: >-
  The only repaired member is lost during a handover. When it returns, it is not rewound to the
  diverged member that was elected meanwhile.
source: promise P11
cluster:
  seed: 15
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster: {host: elsewhere, port: 5432}
    peer_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
story:
- {at_ms: 19994, fault: {remote_down: {ms: 1000}}}
- {at_ms: 28985, fault: {sites_change: {ms: 10000}}}
- {at_ms: 28996, fault: {power_cut: {target: leader, ms: 8000}}}
