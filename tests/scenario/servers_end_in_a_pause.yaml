scenario: >-
  During a pause, PostgreSQL exits on the leader and on a standby. Both servers stay down because
  they may have been stopped deliberately, and are started when the pause ends.
source: conformance PA-6, PA-36
cluster: {seed: 21, config: {ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 55000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 14000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 14000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 17500, expect: {leader: n2, well: true}}
  - {at_ms: 18000, fault: {pause: {ms: 15500}}}
  - {at_ms: 21000, fault: {kill_postgres: {target: n2}}}
  - {at_ms: 22000, fault: {kill_postgres: {target: n0}}}
  - {at_ms: 32500, expect: {leader: none}}
  - {at_ms: 53000, expect: {leader: n2, lost: 0, well: true}}
