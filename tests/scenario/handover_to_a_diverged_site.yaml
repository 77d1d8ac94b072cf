scenario: >-
  A failover in the other site loses WAL that this site has received. That site refuses its
  demotion until this site has been repaired.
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
- {at_ms: 21500, fault: {sites_change: {ms: 10000}}}
