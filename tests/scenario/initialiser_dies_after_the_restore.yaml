scenario: >-
  The node that restores the cluster from a backup crashes during recovery and then resumes.
source: incidents 14 and 17
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, seed: 18, methods: [pitr], heal_at: 60000}
story:
  - {at_ms: 4500, fault: {kill_daemon: {target: leader, back_ms: 700}}}
  - {at_ms: 5600, fault: {journal: {target: leader, fate: dies_after}}}
  - {at_ms: 6600, fault: {journal: {target: leader, fate: dies_before}}}
  - {at_ms: 59000, expect: {leader: some, well: true, initialized: true}}
