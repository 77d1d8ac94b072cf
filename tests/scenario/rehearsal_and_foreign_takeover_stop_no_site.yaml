scenario: >-
  The other site rehearses while all daemons of this site restart. Later, a cluster that has taken
  over from another source responds at its address.
source: promise P11
cluster:
  seed: 1
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
story:
- {at_ms: 20000, fault: {sites_change: {ms: 60000}}}
- {at_ms: 30000, fault: {remote_rehearsal: {ms: 15000}}}
- {at_ms: 31000, fault: {kill_daemon: {target: n0, back_ms: 6000}}}
- {at_ms: 31000, fault: {kill_daemon: {target: n1, back_ms: 6000}}}
- {at_ms: 31000, fault: {kill_daemon: {target: n2, back_ms: 6000}}}
- {at_ms: 50000, fault: {remote_replaced: {ms: 8000}}}
- {at_ms: 57000, expect: {leader: some}}
