scenario: >-
  The first of two methods cannot restore the backup. The second restores it, and the data is kept
  while the creation of the roles fails.
cluster: {nodes: 1, methods: [pgbackrest, barman]}
story:
  - {at_ms: 0, fault: {fail_step: {target: n0, step: bootstrap.creating, count: 1}}}
  - {at_ms: 0, fault: {hang_step: {target: n0, step: bootstrap.recovering, ms: 20000}}}
  - {at_ms: 0, fault: {fail_step: {target: n0, step: bootstrap.creating_roles, ms: 40000}}}
  - {at_ms: 19000, expect: {leader: none, states: {n0: bootstrap.recovering}}}
  - {at_ms: 30000, expect: {initialized: false, states: {n0: bootstrap.awaiting_repair}}}
  - {at_ms: 70000, expect: {leader: n0, states: {n0: bootstrap.bootstrapped}}}
