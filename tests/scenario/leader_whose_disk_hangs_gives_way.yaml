scenario: >-
  The leader's data disk hangs for longer than the ttl while its heartbeats continue. The leader
  lets another member take over and later follows it.
source: log_append_hangs.yaml, with the data on the same disk
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, seed: 14, one_disk: true, heal_at: 60000}
story:
  - {at_ms: 11900, expect: {leader: some}}
  - {at_ms: 12000, fault: {stick_disk: {target: leader, ms: 25000}}}
  # A disk that hangs for less than the ttl does not cause the lease to be lost.
  - {at_ms: 15000, expect: {leader: same}}
  # No commit was acknowledged to a client in the meantime.
  - {at_ms: 30000, expect: {leader: another, lost: 0}}
