scenario: >-
  An operator requests a smart shutdown of the primary during a pause. The server stays up for its
  client, and is restarted only after the pause.
source: promise P7
cluster: {config: {ttl: 30, loop_wait: 1}, heal_at: 100000}
story:
  - {at_ms: 15000, expect: {leader: n0}}
  - {at_ms: 16000, fault: {pause: {ms: 40000}}}
  - {at_ms: 50000, expect: {leader: none}}
  - {at_ms: 90000, expect: {leader: n0, lost: 0, well: true}}
environment:
  smart_shutdown: {node: 0, at_ms: 25000, clients_ms: 3600000}
