scenario: >-
  The leader fails before a rewound server has received its WAL, and no other member is eligible.
  The rewound server starts without an upstream and follows the leader once the leader returns.
source: a mutation (a server that has not reached consistency waits forever)
# The rewound server accepts no connections until the leader returns. Its port is in use until the
# lease has expired, because it would otherwise start as a standby of the leader.
cluster: {seed: 7, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, write_ms_max: 20, heal_at: 50000}
story:
  - {at_ms: 1, fault: {tag: {target: n2, tag: nofailover}}}
  - {at_ms: 12000, fault: {stall_streams: {ms: 1500}}}
  - {at_ms: 12500, fault: {power_cut: {target: n0, ms: 12000}}}
  - {at_ms: 25500, fault: {take_port: {target: n0, ms: 8000}}}
  - {at_ms: 26100, fault: {power_cut: {target: n1, ms: 12000}}}
