scenario: >-
  The other site misses the end of the WAL when this site is demoted. Its slot remains until it has
  taken over, and no member needs a new copy.
source: promise P11
cluster:
  seed: 4
  write_ms_max: 30
  config:
    synchronous_mode: false
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster: {host: elsewhere, port: 5432}
    peer_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
story:
- {at_ms: 20000, fault: {sites_change: {ms: 10000}}}
- {at_ms: 24000, fault: {remote_down: {ms: 5900}}}
- {at_ms: 29000, expect: {leader: some, copies: 3}}
- {at_ms: 30010, fault: {remote_down: {ms: 10000}}}
- {at_ms: 110000, expect: {well: true, copies: 3, lost: 0}}
