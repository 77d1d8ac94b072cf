scenario: >-
  A member fails permanently and is removed. Its slot retains WAL for member_slots_ttl and is then
  dropped.
source: conformance SL-5, SL-43
cluster:
  seed: 4
  nodes: 4
  config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1, member_slots_ttl: 8}
  heal_at: 60000
story:
  - {at_ms: 20000, expect: {leader: some, slots: 3}}
  - {at_ms: 20100, fault: {remove_member: {target: n3, ms: 60000}}}
  - {at_ms: 28000, expect: {leader: some, slots: 3}}
  - {at_ms: 55000, expect: {leader: some, slots: 2, voters: 3}}
  - {at_ms: 110000, expect: {leader: some, slots: 3, well: true}}
