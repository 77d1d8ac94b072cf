scenario: a standby cluster without a host follows the archive through an outage and a change of its leader
cluster:
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster: {restore_command: fetch other-site %f %p}
environment:
  archive: {lag_ms: 1000, fails_ms: [20000, 35000]}
story:
  - {at_ms: 15000, expect: {initialized: true, leader: none, copies: 3}}
  - {at_ms: 25000, fault: {power_cut: {target: leader, ms: 20000}}}
  - {at_ms: 40000, fault: {remote_down: {ms: 4000}}}
  - {at_ms: 90000, expect: {well: true, copies: 3}}
