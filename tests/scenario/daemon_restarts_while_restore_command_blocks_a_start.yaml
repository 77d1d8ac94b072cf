scenario: The daemon is killed while restore_command blocks the start of a replica. The next daemon ends that wait.
source: promise P5
cluster: {heal_at: 100000}
story:
  - {at_ms: 15000, expect: {leader: n0}}
  - {at_ms: 15001, fault: {hang_restore_command: {target: n1, ms: 84000}}}
  - {at_ms: 15002, fault: {kill_postgres: {target: n1}}}
  - {at_ms: 18000, fault: {kill_daemon: {target: n1, back_ms: 500}}}
  - {at_ms: 95000, expect: {well: true}}
