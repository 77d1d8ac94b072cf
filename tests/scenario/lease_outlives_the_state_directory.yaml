scenario: >-
  The leader's state directory is lost, and its PostgreSQL goes on under a lease of half a minute.
source: surus sim --seed 100824
# The node is another member now, and waits for the end of that lease. All looks well meanwhile, and for longer than a
# cluster takes to settle.
cluster: {seed: 100824, config: {ttl: 30, loop_wait: 1, retry_timeout: 1}, heal_at: 21000}
story:
  - {at_ms: 20000, fault: {wipe_state: {target: leader, ms: 900}}}
  - {at_ms: 60000, expect: {leader: some}}
