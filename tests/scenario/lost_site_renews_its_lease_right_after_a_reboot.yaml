scenario: >-
  The other site takes over from a site that has lost its majority. The former primary renews its
  lease before its second report, but polls peer_cluster and starts no primary.
source: promise P1
cluster:
  seed: 10000191548
  config:
    synchronous_mode: false
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster: {host: elsewhere, port: 5432}
    peer_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
story:
- {at_ms: 18802, fault: {sites_change: {ms: 30000}}}
- {at_ms: 28839, fault: {power_cut: {target: n2, ms: 8500}}}
- {at_ms: 29296, fault: {power_cut: {target: n0, ms: 8000}}}
