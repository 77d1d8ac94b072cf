scenario: >-
  The leader of a synchronous cluster loses its data and releases its lease. The operator requests a
  failover to a member that has joined since, and that member becomes the leader.
source: found by the simulator, seed 1797986885427
# The Raft log kept listing the permitted successors of the last leader (failsafe_mode), and that
# list overrode every failover request.
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true, failsafe_mode: true}, heal_at: 120000}
story:
  - {at_ms: 0, fault: {comes_late: {node: 2, ms: 20000}}}
  - {at_ms: 5000, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 12900, expect: {leader: n0}}
  - {at_ms: 13000, fault: {kill_daemon: {target: n0, back_ms: 4000}}}
  - {at_ms: 14000, fault: {remove_data: {target: n0}}}
  - {at_ms: 39000, expect: {leader: none}}
  - {at_ms: 40000, fault: {order: {target: n2, failover: true, in_ms: 0}}}
  - {at_ms: 119000, expect: {leader: n2, lost: 0}}
