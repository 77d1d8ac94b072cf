scenario: >-
  The only member that was repaired after a failover in the other site is lost during a handover. A
  diverged member is elected, and the handover completes.
source: promise P11
cluster:
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster: {host: elsewhere, port: 5432}
    peer_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
story:
- {at_ms: 20000, fault: {remote_down: {ms: 1000}}}
- {at_ms: 29000, fault: {sites_change: {ms: 10000}}}
- {at_ms: 29001, fault: {power_cut: {target: leader, ms: 8000}}}
