scenario: >-
  One of four nodes fails permanently and is removed. A second node then fails, and the primary
  keeps running. Much later, a new host replaces the first node under the same name.
source: conformance CON-1, CON-6
cluster: {seed: 4, nodes: 4, config: {ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 60000}
story:
  - {at_ms: 12000, expect: {leader: some, voters: 4}}
  - {at_ms: 12100, fault: {remove_member: {target: n3, ms: 40000}}}
  - {at_ms: 13000, fault: {isolate: {target: n2, ms: 1500}}}
  - {at_ms: 14000, fault: {kill_daemon: {target: arbiter, back_ms: 800}}}
  - {at_ms: 25000, expect: {leader: some, voters: 3}}
  - {at_ms: 25100, fault: {power_cut: {target: arbiter, ms: 25000}}}
  - {at_ms: 40000, expect: {leader: same, voters: 3, lost: 0}}
  - {at_ms: 90000, expect: {leader: some, voters: 4, well: true}}
