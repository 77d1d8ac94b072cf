scenario: the primary is lost while restore_command hangs, and its successor is promoted without the archive
environment:
  archive: {hangs_ms: [15000, 90000]}
cluster: {heal_at: 100000}
story:
  - {at_ms: 19000, expect: {leader: some}}
  - {at_ms: 20000, fault: {power_cut: {target: leader, ms: 60000}}}
  - {at_ms: 60000, expect: {leader: another}}
