scenario: >-
  A leader without a majority was stopped, and is a standby when it regains its lease. If it were
  promoted under that lease, it would at first wait for no standby. It is partitioned before the
  Raft log could record that. Its recorded synchronous standby would lack the commits acknowledged
  then, but is eligible to become the leader.
source: surus sim --seed 1797975328260
# The leader ran on adopted data and has not started the timeline reserved with its lease. That
# condition alone would permit a promotion.
cluster:
  seed: 7
  nodes: 3
  adopts: running_with_standby
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true, primary_suspend_timeout: 0}
  heal_at: 60000
story:
  - {at_ms: 14900, expect: {leader: n0}}
  - {at_ms: 15000, fault: {isolate: {target: n1, ms: 6000}}}
  - {at_ms: 15000, fault: {isolate: {target: n2, ms: 6000}}}
  - {at_ms: 21500, fault: {isolate: {target: n0, ms: 20000}}}
  - {at_ms: 75000, expect: {leader: some, lost: 0}}
