scenario: >-
  The replica stops first, then the primary, and the witness last. The witness and the replica start
  long before the primary. The replica is not promoted, because it lacks the last commits.
source: promise P2
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, seed: 3, witnesses: 1, heal_at: 50000}
story:
  - {at_ms: 12000, expect: {leader: n0}}
  - {at_ms: 12001, fault: {stop: {target: n1, ms: 14000}}}
  - {at_ms: 16000, fault: {stop: {target: n0, ms: 23000}}}
  - {at_ms: 21000, fault: {stop: {target: n2, ms: 4000}}}
  - {at_ms: 39000, expect: {leader: none}}
  - {at_ms: 49000, expect: {leader: n0, lost: 0, well: true}}
