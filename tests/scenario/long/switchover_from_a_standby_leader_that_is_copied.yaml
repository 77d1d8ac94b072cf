scenario: A requested switchover ends the standby leader's copy of the other site.
source: promise P9
cluster:
  nodes: 3
  seed: 3
  heal_at: 19000
  use_pg_rewind: false
  config:
    ttl: 5
    standby_cluster: {host: elsewhere, port: 5432}
    peer_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
long_steps:
  - {at_ms: 14000, step: base_backup, ms: 200000, during: {after_ms: 2000, fault: switchover}}
story:
  - {at_ms: 8000, fault: {sites_change: {ms: 15000}}}
  - {at_ms: 18000, fault: {power_cut: {target: n0, ms: 5000}}}
  - {at_ms: 18000, fault: {power_cut: {target: n1, ms: 6000}}}
  - {at_ms: 18000, fault: {power_cut: {target: n2, ms: 6000}}}
