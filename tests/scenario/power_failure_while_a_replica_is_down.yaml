scenario: >-
  A replica is down when the other two servers lose power, so it has saved nothing. PostgreSQL does
  not start on the other replica, whose daemon reports the saved position.
source: promise P2
cluster:
  config: {ttl: 3, loop_wait: 1, maximum_lag_on_failover: 960, primary_start_timeout: 5}
  heal_at: 90000
story:
  - {at_ms: 15000, expect: {leader: n0}}
  - {at_ms: 15001, fault: {power_cut: {target: n1, ms: 17000}}}
  - {at_ms: 30000, fault: {power_cut: {target: n0, ms: 40000}}}
  - {at_ms: 30000, fault: {power_cut: {target: n2, ms: 2000}}}
  - {at_ms: 30001, fault: {take_port: {target: n2, ms: 45000}}}
  - {at_ms: 69000, expect: {leader: none}}
  - {at_ms: 89000, expect: {leader: n0, lost: 0}}
