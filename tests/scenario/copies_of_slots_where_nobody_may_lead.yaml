scenario: >-
  Members tagged nofailover drop their copies of a logical slot, which would otherwise retain WAL
  forever. After the tag is removed, one of them becomes the leader before it has copied the slot
  again. The consumer starts over and does not miss changes silently.
source: conformance SL-48, TG-4
cluster:
  seed: 23
  has_consumer: true
  config:
    synchronous_mode: false
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    slots: {cdc: {type: logical, database: app, plugin: pgoutput}}
  heal_at: 80000
story:
  - {at_ms: 30000, expect: {leader: some, consumer_begins: 1}}
  - {at_ms: 30100, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 30100, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 30100, fault: {tag: {target: n2, tag: nofailover}}}
  - {at_ms: 36000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 36000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 36000, fault: {tag: {target: n2, tag: nothing}}}
  - {at_ms: 36100, fault: {power_cut: {target: leader, ms: 30000}}}
  - {at_ms: 65000, expect: {leader: another, consumer_begins: 2}}
