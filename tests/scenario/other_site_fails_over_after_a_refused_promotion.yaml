scenario: >-
  standby_cluster is removed while the other site accepts writes. All daemons restart, and the
  standby leader is lost. The request does not take effect when the other site fails over.
source: promise P1
cluster:
  seed: 1
  config:
    synchronous_mode: false
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster: {host: elsewhere, port: 5432}
story:
- {at_ms: 15000, fault: {section_slips: {ms: 30000}}}
- {at_ms: 20000, fault: {remote_down: {ms: 20000}}}
- {at_ms: 22000, fault: {kill_daemon: {target: n0, back_ms: 500}}}
- {at_ms: 22000, fault: {kill_daemon: {target: n1, back_ms: 500}}}
- {at_ms: 22000, fault: {kill_daemon: {target: n2, back_ms: 500}}}
- {at_ms: 28000, fault: {power_cut: {target: leader, ms: 10000}}}
