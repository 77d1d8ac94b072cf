scenario: >-
  An application has created its own logical slot. The slot survives a loss of the majority, in which
  the primary becomes a standby. It also survives two switchovers and a failover.
source: conformance SL-6
cluster:
  seed: 22
  has_consumer: true
  config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}
  heal_at: 200000
story:
  - {at_ms: 20000, expect: {leader: n0, consumer_begins: 1}}
  - {at_ms: 20100, fault: {power_cut: {target: n1, ms: 40000}}}
  - {at_ms: 20100, fault: {power_cut: {target: n2, ms: 40000}}}
  - {at_ms: 25000, fault: {power_cut: {target: n0, ms: 2000}}}
  - {at_ms: 55000, expect: {leader: none}}
  - {at_ms: 95000, expect: {leader: n0, consumer_begins: 1, slots: 2}}
  - {at_ms: 96000, fault: {order: {target: n1, failover: false, in_ms: 0}}}
  - {at_ms: 125000, expect: {leader: n1, consumer_begins: 1}}
  - {at_ms: 126000, fault: {order: {target: n0, failover: false, in_ms: 0}}}
  - {at_ms: 155000, expect: {leader: n0, consumer_begins: 1}}
  - {at_ms: 156000, fault: {power_cut: {target: n0, ms: 20000}}}
  - {at_ms: 195000, expect: {leader: another, consumer_begins: 1}}
