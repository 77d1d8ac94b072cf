scenario: >-
  A new member's custom method fails, and pg_basebackup builds the replica. After a reinit both
  methods fail for a while, so the build backs off and later succeeds.
cluster: {has_tool: true}
story:
  - {at_ms: 0, fault: {comes_late: {node: 2, ms: 20000}}}
  - {at_ms: 0, fault: {fail_step: {target: n2, step: replica_build.copying, count: 1}}}
  - {at_ms: 35000, expect: {well: true, copies: 2, states: {n2: replica_build.streaming}}}
  - {at_ms: 36000, fault: {fail_step: {target: n2, step: replica_build.copying, ms: 20000}}}
  - {at_ms: 36000, fault: {reinitialize: {target: n2}}}
  - {at_ms: 50000, expect: {well: false, states: {n2: replica_build.backing_off}}}
  - {at_ms: 120000, expect: {well: true, copies: 3, states: {n2: node.following}}}
