scenario: >-
  A member fails permanently and is removed. Its slot is kept when member_slots_ttl is raised before
  it expires, and is dropped when the setting is lowered again.
source: conformance SL-5, SL-43
cluster:
  seed: 4
  nodes: 4
  config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1, member_slots_ttl: 8}
  heal_at: 75000
story:
  - {at_ms: 20000, expect: {leader: some, slots: 3}}
  - {at_ms: 20100, fault: {remove_member: {target: n3, ms: 60000}}}
  - {at_ms: 28000, expect: {leader: some, slots: 3}}
  - {at_ms: 28500, fault: {patch: {member_slots_ttl: 60}}}
  - {at_ms: 55000, expect: {leader: some, slots: 3, voters: 3}}
  - {at_ms: 56000, fault: {patch: {member_slots_ttl: 5}}}
  - {at_ms: 70000, expect: {leader: some, slots: 2}}
  - {at_ms: 130000, expect: {leader: some, slots: 3, well: true}}
