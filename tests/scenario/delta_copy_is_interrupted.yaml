scenario: >-
  A replica is refreshed by a delta copy. Its daemon is killed during the copy, and then the
  leader's PostgreSQL is killed.
source: rule CPY-10
cluster: {seed: 20, copy_ms_max: 9000, has_tool: false, heal_at: 60000}
story:
  - {at_ms: 24000, fault: {reinitialize: {target: n1}}}
  - {at_ms: 25500, fault: {kill_daemon: {target: n1, back_ms: 400}}}
  - {at_ms: 27000, fault: {kill_postgres: {target: leader}}}
  - {at_ms: 59000, expect: {leader: some, well: true}}
