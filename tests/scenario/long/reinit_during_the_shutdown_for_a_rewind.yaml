scenario: >-
  A diverged standby leader shuts down slowly for its rewind. A reinitialization discards the data,
  so it may end that shutdown.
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
- {at_ms: 20000, fault: {remote_down: {ms: 1000}}}
- {at_ms: 35000, fault: {reinitialize: {target: leader}}}
long_steps: [{at_ms: 20000, step: shutdown, ms: 60000}]
