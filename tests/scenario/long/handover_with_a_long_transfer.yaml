scenario: A handover waits for a site that needs minutes to receive the remaining WAL.
source: promise P11
cluster:
  nodes: 3
  seed: 1
  heal_at: 6000
  stream_ms_max: 1500
  config:
    ttl: 5
    standby_cluster: {host: elsewhere, port: 5432}
    peer_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
long_steps:
  - {at_ms: 0, step: recovery, ms: 700000}
story: []
