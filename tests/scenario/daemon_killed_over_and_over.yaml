scenario: >-
  A supervisor restarts the leader's daemon repeatedly. Its PostgreSQL remains the primary.
source: incident 40
cluster: {seed: 35, heal_at: 40000}
story:
  - {at_ms: 12000, expect: {leader: some}}
  - {at_ms: 12100, fault: {kill_daemon: {target: leader, back_ms: 200}}}
  - {at_ms: 12800, fault: {kill_daemon: {target: leader, back_ms: 200}}}
  - {at_ms: 13500, fault: {kill_daemon: {target: leader, back_ms: 200}}}
  - {at_ms: 14200, fault: {kill_daemon: {target: leader, back_ms: 200}}}
  - {at_ms: 14900, fault: {kill_daemon: {target: leader, back_ms: 200}}}
  - {at_ms: 15600, fault: {kill_daemon: {target: leader, back_ms: 200}}}
  - {at_ms: 16300, fault: {kill_daemon: {target: leader, back_ms: 200}}}
  - {at_ms: 17000, fault: {kill_daemon: {target: leader, back_ms: 200}}}
  - {at_ms: 30000, expect: {leader: same, promotions: 1, lost: 0}}
