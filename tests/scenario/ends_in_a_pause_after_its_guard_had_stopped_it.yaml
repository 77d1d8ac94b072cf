scenario: >-
  A leader's daemon is frozen until the guard has stopped PostgreSQL, and then remains the leader.
  During a later pause, PostgreSQL exits and stays down, because this time the node did not stop it.
source: surus sim --seed 1501494 --clustered; conformance PA-6, PA-36
cluster: {seed: 21, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 55000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 14000, fault: {freeze: {target: n2, ms: 2700}}}
  - {at_ms: 27500, expect: {leader: n2, well: true}}
  - {at_ms: 28000, fault: {pause: {ms: 15500}}}
  - {at_ms: 31000, fault: {kill_postgres: {target: n2}}}
  - {at_ms: 42500, expect: {leader: none}}
  - {at_ms: 53000, expect: {leader: n2, lost: 0, well: true}}
