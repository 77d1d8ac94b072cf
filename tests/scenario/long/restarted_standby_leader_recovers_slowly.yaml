scenario: >-
  The recovery after a requested restart of the standby leader exceeds primary_start_timeout.
  Another member takes over and follows the other site.
source: promise P9
cluster:
  heal_at: 16000
  config:
    synchronous_mode: false
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    primary_start_timeout: 10
    standby_cluster: {host: elsewhere, port: 5432}
    peer_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
story:
- {at_ms: 15000, fault: {restart: {target: leader}}}
long_steps: [{at_ms: 15000, step: recovery, ms: 60000}]
