scenario: >-
  The arbiter does not wait for a new standby leader to accept writes before it records the phases
  of the change.
source: promise P11
cluster:
  seed: 4
  heal_at: 70000
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster: {host: elsewhere, port: 5432}
    peer_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
story:
- {at_ms: 15000, fault: {rolling_restart: {in_place: true, switch_back: false}}}
- {at_ms: 35000, fault: switchover}
