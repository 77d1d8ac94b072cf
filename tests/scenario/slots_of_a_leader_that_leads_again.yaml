scenario: >-
  The only node with PostgreSQL is down for longer than the ttl. It returns as a standby and becomes
  the leader again. It still has its consumer's slot, because no other member was the leader in the
  meantime.
source: conformance SL-25, SL-48
cluster:
  seed: 22
  witnesses: 2
  has_consumer: true
  config:
    synchronous_mode: false
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    slots: {cdc: {type: logical, database: app, plugin: pgoutput}}
  heal_at: 80000
story:
  - {at_ms: 30000, expect: {leader: n0, consumer_begins: 1}}
  - {at_ms: 30100, fault: {power_cut: {target: n0, ms: 20000}}}
  - {at_ms: 45000, expect: {leader: none}}
  - {at_ms: 79000, expect: {leader: n0, consumer_begins: 1}}
