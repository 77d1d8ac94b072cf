scenario: >-
  The leader's host loses power while restore_command and recovery_end_command hang on every
  standby. The new leader is restarted without each command in turn.
source: tests/postgres/hanging_commands.rs
# The commands still hang after the other faults have ended, so no promotion can avoid them.
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, seed: 5, nodes: 3, heal_at: 50000}
story:
  - {at_ms: 14900, expect: {leader: n0}}
  - {at_ms: 15000, fault: {hang_restore_command: {target: n1, ms: 300000}}}
  - {at_ms: 15000, fault: {hang_restore_command: {target: n2, ms: 300000}}}
  - {at_ms: 15000, fault: {hang_recovery_end_command: {target: n0, ms: 300000}}}
  - {at_ms: 15000, fault: {hang_recovery_end_command: {target: n1, ms: 300000}}}
  - {at_ms: 15000, fault: {hang_recovery_end_command: {target: n2, ms: 300000}}}
  - {at_ms: 20000, fault: {power_cut: {target: n0, ms: 300000}}}
  - {at_ms: 45000, expect: {leader: none}}
