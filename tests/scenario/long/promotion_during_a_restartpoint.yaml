scenario: >-
  The standby leader writes a long restartpoint before a requested restart. The promotion of the
  cluster does not wait for it.
source: promise P9
cluster:
  heal_at: 40000
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster: {host: elsewhere, port: 5432}
    peer_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
story:
- {at_ms: 15000, fault: {restart: {target: leader}}}
- {at_ms: 18000, fault: {sites_change: {ms: 20000}}}
- {at_ms: 30000, expect: {leader: some}}
long_steps: [{at_ms: 15000, step: checkpoint, ms: 60000}]
