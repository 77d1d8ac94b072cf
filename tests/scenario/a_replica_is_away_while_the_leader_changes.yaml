scenario: >-
  The leader fails while a replica is down. The slots that the new leader maintained as a replica
  retain the WAL that the absent replica lacks, and the WAL that the client of a permanent slot has
  not read yet.
source: conformance SL-3, SL-9, SL-41
cluster:
  seed: 31
  nodes: 5
  config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1, slots: {archive: {type: physical}}}
  heal_at: 90000
story:
  - {at_ms: 46000, expect: {leader: some, slots: 5}}
  - {at_ms: 46100, fault: {power_cut: {target: n4, ms: 40000}}}
  - {at_ms: 58000, expect: {leader: some, slots: 5}}
  - {at_ms: 58100, fault: {power_cut: {target: leader, ms: 20000}}}
  - {at_ms: 70000, expect: {leader: another, slots: 5}}
  - {at_ms: 130000, expect: {leader: some, slots: 5, well: true}}
