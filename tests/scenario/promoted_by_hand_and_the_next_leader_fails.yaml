scenario: A standby is promoted manually in a pause, and the candidate of a switchover fails before its promotion. WAL after the manual promotion is not progress.
source: surus sim --seed 972
cluster:
  config: {ttl: 5, loop_wait: 1, retry_timeout: 1, synchronous_mode: quorum}
  heal_at: 30000
story:
  - {at_ms: 14000, expect: {leader: n0}}
  - {at_ms: 14000, fault: {pause: {ms: 12000}}}
  - {at_ms: 15000, fault: {promote_by_hand: {target: n2}}}
  - {at_ms: 17000, fault: {order: {target: n1, failover: false, in_ms: 0}}}
  - {at_ms: 18600, fault: {kill_postgres: {target: n1}}}
  - {at_ms: 25000, fault: {take_port: {target: n1, ms: 2500}}}
