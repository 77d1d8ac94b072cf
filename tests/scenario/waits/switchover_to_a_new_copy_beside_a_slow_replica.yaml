scenario: The primary accepts writes while it waits for a replica whose WAL the candidate lacks.
source: promise P10
cluster:
  seed: 7
  heal_at: 90000
  adopts: running
  write_ms_max: 30
  config: {ttl: 5, loop_wait: 1, retry_timeout: 1}
environment:
  slow_receiver: {node: 2, at_ms: 12000, ms: 43000}
story:
  - {at_ms: 25000, fault: {reinitialize: {target: n1}}}
  - {at_ms: 35000, fault: {order: {target: n1, failover: false, in_ms: 0}}}
  - {at_ms: 50000, expect: {leader: n0}}
  - {at_ms: 75000, expect: {leader: n1, lost: 0}}
