scenario: The primary's host sleeps beyond its lease, and the operator fails over to a member outside the synchronous set. The host resumes while its synchronous standby still follows it.
source: surus sim --seed 7262000304 --vary tests/scenario
cluster:
  seed: 61
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}
  heal_at: 22000
  write_ms_max: 10
  wal_flush_ms_max: 20
story:
  - {at_ms: 12000, fault: {sleep: {target: n0, ms: 9000}}}
  - {at_ms: 12000, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 16000, fault: {hang_operations: {target: n1, count: 1}}}
  - {at_ms: 18000, fault: {order: {target: n2, failover: true, in_ms: 0}}}
