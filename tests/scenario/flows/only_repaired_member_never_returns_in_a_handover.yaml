scenario: >-
  The only member that was repaired after a failover in the other site is lost during a handover, and
  stays down. The diverged member that is elected is rewound to the demoted site, and is promoted.
source: promise P11
cluster:
  config:
    synchronous_mode: false
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster: {host: elsewhere, port: 5432}
    peer_cluster: {host: elsewhere, port: 5432}
    slots: {other_site: {type: physical, cluster_type: primary}}
story:
- {at_ms: 21000, fault: {remote_failover: {lost_records: 4}}}
- {at_ms: 29000, fault: {sites_change: {ms: 40000}}}
- {at_ms: 29001, fault: {power_cut: {target: leader, ms: 60000}}}
- {at_ms: 55000, expect: {leader: some, standby_leader: none, timeline: 3}}
