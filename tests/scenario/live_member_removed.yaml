scenario: >-
  A synchronous standby outside the operator's control is removed while it is running, and keeps
  streaming. The leader stops relying on it and fails soon afterward. Another member that has all
  commits takes over. The removed node later joins as a new member.
source: conformance CON-6
cluster:
  seed: 4
  nodes: 4
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}
  heal_at: 60000
story:
  - {at_ms: 20000, expect: {leader: n0, voters: 4}}
  - {at_ms: 20100, fault: {remove_alive: {target: n1, ms: 20000}}}
  - {at_ms: 30000, expect: {leader: same, voters: 3}}
  - {at_ms: 30100, fault: {power_cut: {target: leader, ms: 20000}}}
  - {at_ms: 40000, expect: {leader: another, voters: 3, lost: 0}}
  - {at_ms: 90000, expect: {leader: some, voters: 4, well: true, lost: 0}}
