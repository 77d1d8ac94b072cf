scenario: >-
  The operator promotes a lagging replica after a power failure. The position that was saved on
  the abandoned timeline does not prevent the election after a second power failure.
source: promise P7
cluster:
  config: {synchronous_mode: false, ttl: 3, loop_wait: 1, maximum_lag_on_failover: 960, primary_start_timeout: 5}
  heal_at: 90000
story:
  - {at_ms: 15000, expect: {leader: n0}}
  - {at_ms: 15001, fault: {stall_streams: {ms: 16000}}}
  - {at_ms: 30000, fault: {power_cut: {target: n0, ms: 59000}}}
  - {at_ms: 30000, fault: {power_cut: {target: n1, ms: 2000}}}
  - {at_ms: 30000, fault: {power_cut: {target: n2, ms: 2000}}}
  - {at_ms: 50000, expect: {leader: none}}
  - {at_ms: 50001, fault: {order: {target: n1, failover: true, in_ms: 0}}}
  - {at_ms: 54000, expect: {leader: n1}}
  - {at_ms: 54001, fault: {power_cut: {target: n1, ms: 2000}}}
  - {at_ms: 54001, fault: {power_cut: {target: n2, ms: 2000}}}
  - {at_ms: 54002, fault: {take_port: {target: n1, ms: 34000}}}
  - {at_ms: 85000, expect: {leader: n2}}
