scenario: >-
  The disk of each new leader hangs, as when the clients' load saturates it. Only the first leader
  gives way at once. The second one does so when it has held the lease for five minutes.
source: leader_whose_disk_hangs_gives_way.yaml
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, seed: 14, one_disk: true, heal_at: 420000}
story:
  - {at_ms: 11900, expect: {leader: some}}
  - {at_ms: 12000, fault: {stick_disk: {target: leader, ms: 30000}}}
  - {at_ms: 59000, expect: {leader: another, well: true}}
  - {at_ms: 60000, fault: {stick_disk: {target: leader, ms: 330000}}}
  - {at_ms: 300000, expect: {leader: same}}
  - {at_ms: 380000, expect: {leader: another, lost: 0}}
