scenario: >-
  A leader whose only peers are witnesses is partitioned and continues in failsafe mode. The Raft
  log ends its lease, and then a pause starts. The leader learns of both at once, so its guard keeps
  the deadline and stops PostgreSQL during the pause.
source: surus sim --seed 1200491; conformance PA-31
cluster: {seed: 21, witnesses: 2, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, failsafe_mode: true}, heal_at: 45000}
story:
  - {at_ms: 14000, fault: {isolate: {target: leader, ms: 8000}}}
  - {at_ms: 21000, fault: {pause: {ms: 12000}}}
  - {at_ms: 32000, expect: {leader: none}}
  - {at_ms: 43000, expect: {leader: n0, lost: 0, well: true}}
