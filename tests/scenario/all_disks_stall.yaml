scenario: >-
  The data disks of all members hang for several times the ttl, as when a storage system fails over.
  No member is better than the leader, so it keeps its role.
source: leader_whose_disk_hangs_gives_way.yaml
cluster: {seed: 14, one_disk: true, heal_at: 60000}
story:
  - {at_ms: 11900, expect: {leader: some, promotions: 1}}
  - {at_ms: 12000, fault: {stick_disk: {target: n0, ms: 25000}}}
  - {at_ms: 12000, fault: {stick_disk: {target: n1, ms: 25000}}}
  - {at_ms: 12000, fault: {stick_disk: {target: n2, ms: 25000}}}
  - {at_ms: 50000, expect: {leader: same, promotions: 1, well: true}}
