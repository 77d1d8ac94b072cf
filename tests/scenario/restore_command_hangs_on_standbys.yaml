scenario: >-
  restore_command hangs on one standby when its stream is interrupted, and on the other standby
  during a start. Both are restarted without the command and get it back once they stream.
source: zalando/spilo#723, wal-g/wal-g#1198
# A run of the command that hangs never returns. With this seed, the run continues until the cluster
# has settled.
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, seed: 8, nodes: 3, heal_at: 40000}
story:
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n2, tag: nofailover}}}
  - {at_ms: 15000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 15000, fault: {tag: {target: n2, tag: nothing}}}
  - {at_ms: 20000, fault: {hang_restore_command: {target: n1, ms: 55000}}}
  - {at_ms: 20000, fault: {hang_restore_command: {target: n2, ms: 55000}}}
  - {at_ms: 24000, fault: {stall_streams: {ms: 4000}}}
  - {at_ms: 30000, fault: {kill_postgres: {target: n2}}}
  - {at_ms: 39000, expect: {leader: n0, well: false}}
