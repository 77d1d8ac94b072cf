scenario: >-
  The archive is unavailable while two primaries in turn lose their disks. The third member has retained
  their WAL, and archives it after the outage.
source: a standby marks the WAL that it receives as archived
environment:
  archive: {}
  archiver_fails_ms: [15000, 60000]
story:
  - {at_ms: 25000, fault: {replace: {target: leader, ms: 5000}}}
  - {at_ms: 45000, expect: {timeline: 2, well: true}}
  - {at_ms: 46000, fault: {replace: {target: leader, ms: 5000}}}
  - {at_ms: 75000, expect: {timeline: 3, well: true}}
