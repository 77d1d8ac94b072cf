scenario: >-
  A manually promoted standby archives timeline 2 and is demoted. The daemons of both voters restart.
  The next promotion cannot read the archive, and must still avoid timeline 2.
source: a rewind removes a timeline from the members, but not from the archive
cluster: {config: {synchronous_mode: false, ttl: 10, loop_wait: 1, retry_timeout: 1}}
environment:
  archive: {fails_ms: [58000, 70000]}
story:
  - {at_ms: 12000, expect: {leader: n0}}
  - {at_ms: 13000, fault: {tag: {target: n1, tag: novote}}}
  - {at_ms: 18000, fault: {pause: {ms: 15000}}}
  - {at_ms: 21000, fault: {promote_by_hand: {target: n1}}}
  - {at_ms: 42000, expect: {leader: n0, timeline: 1, voters: 2, well: true}}
  - {at_ms: 43000, fault: {kill_daemon: {target: n0, back_ms: 100}}}
  - {at_ms: 50000, fault: {kill_daemon: {target: n2, back_ms: 100}}}
  - {at_ms: 60000, fault: {order: {target: n1, failover: false, in_ms: 0}}}
  - {at_ms: 68000, expect: {leader: n1}}
