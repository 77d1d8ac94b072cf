scenario: >-
  A failover in the other site loses WAL that this site has received. That site refuses its
  demotion until this site has been repaired, so it keeps accepting writes meanwhile.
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
- {at_ms: 21500, fault: {sites_change: {ms: 30000}}}
- {at_ms: 45000, expect: {standby_leader: n0, promotions: 0, well: true}}
