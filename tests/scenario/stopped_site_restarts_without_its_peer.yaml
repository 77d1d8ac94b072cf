scenario: >-
  A site that was stopped by a takeover restarts while the other site is unreachable. It starts a
  primary only for a failover request.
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
- {at_ms: 30000, fault: {takeover_without_link: {ms: 2000}}}
- {at_ms: 36000, fault: {remote_down: {ms: 10000}}}
- {at_ms: 37000, fault: {power_cut: {target: n0, ms: 500}}}
- {at_ms: 37000, fault: {power_cut: {target: n1, ms: 500}}}
- {at_ms: 37000, fault: {power_cut: {target: n2, ms: 500}}}
- {at_ms: 45000, expect: {leader: none}}
- {at_ms: 47000, fault: {order: {target: n1, failover: true, in_ms: 0}}}
- {at_ms: 55000, expect: {leader: n1}}
