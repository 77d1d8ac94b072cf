scenario: >-
  This site lacks the end of the WAL when the other site is demoted. The promotion waits for the
  token.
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
- {at_ms: 18000, fault: {stall_streams: {ms: 12000}}}
- {at_ms: 20000, fault: {sites_change: {ms: 25000}}}
- {at_ms: 29000, expect: {leader: none}}
- {at_ms: 40000, expect: {well: true, copies: 3}}
