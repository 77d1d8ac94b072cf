scenario: >-
  The archive is unavailable while the primary changes, and while the next primary loses its disk. The
  third primary has retained their WAL, and archives it after the outage.
source: a standby marks the WAL that it receives as archived
environment:
  archive: {}
  archiver_fails_ms: [15000, 55000]
story:
  - {at_ms: 25000, fault: switchover}
  - {at_ms: 35000, expect: {timeline: 2, well: true}}
  - {at_ms: 36000, fault: {replace: {target: leader, ms: 5000}}}
  - {at_ms: 59000, expect: {timeline: 3, well: true}}
