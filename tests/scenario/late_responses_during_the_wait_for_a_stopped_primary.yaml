scenario: >-
  The replica stops before the primary, and returns long before it. The replica is slow and misses
  some decisions. The election still waits for the primary, which has the last commits.
source: promises P2 and P7
cluster: {seed: 3, witnesses: 1, look_ms_max: 1500, config: {synchronous_mode: false, retry_timeout: 1}, heal_at: 130000}
story:
  - {at_ms: 20000, expect: {leader: n0}}
  - {at_ms: 20001, fault: {stop: {target: n1, ms: 14000}}}
  - {at_ms: 26000, fault: {stop: {target: n0, ms: 80000}}}
  - {at_ms: 105000, expect: {leader: none}}
  - {at_ms: 129000, expect: {leader: n0, lost: 0, well: true}}
