scenario: >-
  A logical decoding consumer resumes on each new leader, whether the previous leader shut down
  cleanly or crashed.
source: conformance SL-20, SL-22
cluster:
  seed: 21
  has_consumer: true
  config:
    synchronous_mode: false
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    slots: {cdc: {type: logical, database: app, plugin: pgoutput}}
  heal_at: 130000
story:
  - {at_ms: 42900, expect: {leader: some, consumer_begins: 1}}
  # The consumer is disconnected from 40 s to 45 s.
  - {at_ms: 43000, fault: switchover}
  - {at_ms: 60000, expect: {leader: another, consumer_begins: 1}}
  - {at_ms: 60100, fault: {power_cut: {target: leader, ms: 15000}}}
  - {at_ms: 110000, expect: {leader: another, consumer_begins: 1}}
  - {at_ms: 110100, fault: {power_cut: {target: leader, ms: 10000}}}
  - {at_ms: 129000, expect: {leader: another, consumer_begins: 1}}
