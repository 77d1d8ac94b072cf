scenario: >-
  The data of the only synchronous standby is reverted between its election and its promotion. It
  is neither promoted nor elected again, and the former primary returns with every commit.
cluster:
  config: {ttl: 10, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}
revert: {target: n1, snapshot_ms: 20000, at_ms: 43000, ms: 500, data_only: true}
story:
  - {at_ms: 19000, expect: {leader: n0}}
  - {at_ms: 29000, fault: {hang_step: {target: n1, step: promote.promoting, count: 1}}}
  - {at_ms: 30000, fault: {power_cut: {target: n0, ms: 60000}}}
  - {at_ms: 42900, expect: {states: {n1: promote.promoting}}}
  - {at_ms: 89000, expect: {leader: none}}
  - {at_ms: 130000, expect: {leader: some, lost: 0, well: true}}
