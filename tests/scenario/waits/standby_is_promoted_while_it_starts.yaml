scenario: >-
  The candidate of a switchover loses power and still has the lease afterwards. Its promotion begins before
  PostgreSQL accepts connections, and its first commits wait for a standby.
source: promise P2
cluster: {seed: 7, nodes: 3, config: {ttl: 20, synchronous_mode: quorum}, heal_at: 55000, write_ms_max: 50}
story:
  - {at_ms: 24000, expect: {leader: n0, well: true}}
  - {at_ms: 25000, fault: {order: {target: n1, failover: false, in_ms: 0}}}
  - {at_ms: 26750, fault: {power_cut: {target: n1, ms: 3000}}}
  - {at_ms: 54000, expect: {leader: n1, well: true, lost: 0}}
long_steps:
  - {at_ms: 26750, step: recovery, ms: 13000}
