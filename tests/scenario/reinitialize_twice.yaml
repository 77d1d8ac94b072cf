scenario: >-
  The operator requests a second reinitialization while the first is running, and the daemon is
  killed during the build.
source: incident 18
cluster: {seed: 20, copy_ms_max: 6000, heal_at: 60000}
story:
  - {at_ms: 14000, fault: {reinitialize: {target: n1}}}
  - {at_ms: 15500, fault: {reinitialize: {target: n1}}}
  - {at_ms: 17000, fault: {kill_daemon: {target: n1, back_ms: 400}}}
  - {at_ms: 59000, expect: {leader: some, well: true, promotions: 1}}
