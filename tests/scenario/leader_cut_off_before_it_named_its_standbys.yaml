scenario: >-
  A new leader acknowledges commits without a standby and is partitioned before it has recorded its
  synchronous set. When it becomes the leader again, now in strict mode, the previous leader lacks
  those commits. The previous leader must not take over when the new leader also fails.
source: surus sim --seed 500663
cluster: {seed: 7, nodes: 5, witnesses: 3, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}, heal_at: 62000}
story:
  - {at_ms: 14900, expect: {leader: n0}}
  - {at_ms: 15000, fault: {power_cut: {target: n0, ms: 30000}}}
  # The new leader holds the lease but is not promoted yet.
  - {at_ms: 17800, fault: {isolate: {target: leader, ms: 8000}}}
  - {at_ms: 18500, expect: {leader: n1, timeline: 2}}
  - {at_ms: 23000, fault: {patch: {synchronous_mode_strict: true}}}
  - {at_ms: 34000, expect: {leader: n1, timeline: 3}}
  - {at_ms: 35000, fault: {power_cut: {target: n1, ms: 25000}}}
  - {at_ms: 59000, expect: {leader: none}}
  - {at_ms: 75000, expect: {leader: some, lost: 0}}
