scenario: >-
  A server that was promoted manually during a pause is stopped when the pause ends. The daemon
  crashes while journaling that step, and resumes the shutdown before it has read the end of the
  pause from its Raft log.
source: surus sim --seed 1797961585943
cluster: {seed: 21, look_ms_max: 200, config: {ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 55000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 17500, expect: {leader: n2, well: true}}
  - {at_ms: 18000, fault: {pause: {ms: 15500}}}
  - {at_ms: 19500, fault: {promote_by_hand: {target: n0}}}
  - {at_ms: 30000, fault: {journal: {target: n0, fate: dies_after}}}
  - {at_ms: 53000, expect: {leader: n2, lost: 0, well: true}}
