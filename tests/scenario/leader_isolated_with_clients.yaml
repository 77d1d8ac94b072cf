scenario: >-
  The leader is partitioned together with some clients. It stops accepting writes before another
  member starts to accept them.
source: incident 28
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, seed: 28, heal_at: 45000}
story:
  - {at_ms: 12000, expect: {leader: some}}
  - {at_ms: 12001, fault: {isolate: {target: leader, ms: 15000}}}
  - {at_ms: 20000, expect: {leader: another}}
  - {at_ms: 44000, expect: {leader: same, well: true}}
