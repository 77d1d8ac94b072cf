scenario: >-
  The checkpoint of a switchover continues while the leader waits for the client of a slot.
source: promise P9
cluster: {seed: 10000141279, look_ms_max: 1500, operation_ms_max: 2500, copy_ms_max: 500, stream_ms_max: 1500,
  heal_at: 28510}
story:
- {at_ms: 12715, fault: {hang_operations: {target: n0, count: 2}}}
- {at_ms: 19510, fault: {sleep: {target: leader, ms: 9767}}}
long_steps:
- {at_ms: 12715, step: checkpoint, ms: 172853, during: {after_ms: 19928, fault: switchover}}
- {at_ms: 19510, step: base_backup, ms: 143387, during: {after_ms: 9142, fault: {order: {target: n0, failover: true, in_ms: 0}}}}
- {at_ms: 19510, step: upgrade, ms: 707426, during: {after_ms: 15544, fault: {kill_daemon: {target: n1, back_ms: 351}}}}
