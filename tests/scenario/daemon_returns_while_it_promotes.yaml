scenario: >-
  The daemon is killed during a promotion and restarts with less of the Raft log applied than
  before.
source: found by the simulator, seed 1973
# n1 starts timeline 3 and fails before any member has received it. The next leader's timeline ID is
# reserved with the lease. The restarted daemon has that entry in its Raft log but does not yet know
# that it is committed, because the disks are slow. The flow's own record must therefore contain the
# timeline ID.
cluster:
  seed: 1973
  config: {ttl: 2, loop_wait: 1, retry_timeout: 1}
  methods: [pitr, initdb]
  pre_promote: true
  has_tool: true
  ppm: [4900, -3368, -4900]
  link_profile: {delay_min: 1, delay_max: 4, lost: 0, doubled: 0, late: 0}
  write_ms_max: 400
  flush_ms_max: 400
  heal_at: 40000
story:
  - {at_ms: 10152, fault: switchover}
  - {at_ms: 11958, fault: {power_cut: {target: n1, ms: 8000}}}
  - {at_ms: 14600, fault: {kill_daemon: {target: leader, back_ms: 150}}}
