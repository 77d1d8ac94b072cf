scenario: >-
  The guard has suspended the primary and waits 10 s for a daemon. The first new daemon is killed
  before it finds the guard. The second one starts as the wait ends, and finds the guard before its
  next poll. The guard then keeps the server, so the daemon must not demote it either.
source: promise P8; surus sim --seed 27002001712 --nodes 2
cluster:
  nodes: 2
  witnesses: 1
  config: {synchronous_mode: false, ttl: 5, failsafe_mode: true, postgresql: {parameters: {max_connections: 2000}}}
  ppm: [-199, -4900]
  wal_flush_ms_max: 5
  stream_ms_max: 400
  heal_at: 26000
story:
  - {at_ms: 9117, fault: {fail_operations: {target: n0, count: 1}}}
  - {at_ms: 12066, fault: {kill_daemon: {target: leader, back_ms: 8586}}}
  - {at_ms: 21419, fault: {kill_daemon: {target: leader, back_ms: 571}}}
  - {at_ms: 25900, expect: {leader: some, promotions: 1}}
