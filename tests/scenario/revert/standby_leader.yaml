scenario: >-
  A reverted standby leader fetches the missing WAL again, and no member is copied again.
cluster:
  config: {ttl: 10, loop_wait: 1, retry_timeout: 1, standby_cluster: {host: elsewhere, port: 5432}}
revert: {target: leader, snapshot_ms: 20000, at_ms: 30000, ms: 500}
story:
  - {at_ms: 19000, expect: {copies: 3}}
  - {at_ms: 90000, expect: {copies: 3, lost: 0, well: true}}
