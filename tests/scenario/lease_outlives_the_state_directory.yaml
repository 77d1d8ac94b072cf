scenario: >-
  The leader's state directory is lost, and its PostgreSQL keeps running under a 30-second lease.
source: surus sim --seed 100824
# The node is now a new member and waits for that lease to expire. The cluster appears healthy in
# the meantime, for longer than it normally takes to settle.
cluster: {seed: 100824, config: {ttl: 30, loop_wait: 1, retry_timeout: 1}, heal_at: 21000}
story:
  - {at_ms: 20000, fault: {wipe_state: {target: leader, ms: 900}}}
  - {at_ms: 60000, expect: {leader: some}}
