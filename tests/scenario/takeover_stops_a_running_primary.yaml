scenario: >-
  The other site takes over while the link is down. This site stops its primary when the link
  returns.
source: promise P11
cluster:
  seed: 1
  heal_at: 36000
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
story:
- {at_ms: 20000, fault: {sites_change: {ms: 15500}}}
- {at_ms: 30000, fault: {takeover_without_link: {ms: 5000}}}
- {at_ms: 52000, expect: {leader: none}}
