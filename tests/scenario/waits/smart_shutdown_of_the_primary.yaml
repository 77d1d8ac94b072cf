scenario: >-
  The primary's postmaster gets SIGTERM while a client stays connected. Surus ends the shutdown and
  starts the server again.
source: promise P7
cluster: {config: {ttl: 30, loop_wait: 1}, heal_at: 60000}
story:
  - {at_ms: 15000, expect: {leader: n0}}
  - {at_ms: 35000, expect: {leader: n0, timeline: 1, lost: 0, well: true}}
environment:
  smart_shutdown: {node: 0, at_ms: 16000, clients_ms: 3600000}
