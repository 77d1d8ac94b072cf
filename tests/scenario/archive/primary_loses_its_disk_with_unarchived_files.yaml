scenario: >-
  A new primary loses its disk before it has archived anything. Its successor archives its segments
  and its history file.
source: a restore to the latest timeline ends at the first ID that has no history file
environment:
  archive: {}
  archiver_fails_ms: [19000, 40000]
story:
  - {at_ms: 20000, fault: switchover}
  - {at_ms: 30000, expect: {timeline: 2, well: true}}
  - {at_ms: 31000, fault: {replace: {target: leader, ms: 5000}}}
  - {at_ms: 59000, expect: {timeline: 3, well: true}}
