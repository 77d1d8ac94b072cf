scenario: >-
  The leader has failed, and a lease grant is evaluated under one value of maximum_lag_on_failover.
  The operator has lowered the value, and that change precedes the grant in the Raft log.
source: >-
  surus sim --seed 1101235; rewritten with the arbiter's disk hanging between the change and the
  grant
# n1 lacks three seconds of commits. It is not eligible before the arbiter's disk hangs, nor under
# the limit that applies afterward.
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, seed: 1101235, write_ms_max: 30, heal_at: 60000}
story:
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n2, tag: nofailover}}}
  - {at_ms: 20000, expect: {leader: n0, well: true}}
  - {at_ms: 20100, fault: {stall_streams: {ms: 10000}}}
  - {at_ms: 23100, fault: {power_cut: {target: n0, ms: 20000}}}
  - {at_ms: 32000, fault: {stick_disk: {target: arbiter, ms: 3000}}}
  - {at_ms: 32100, fault: {patch: {maximum_lag_on_failover: 960}}}
  - {at_ms: 32200, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 42000, expect: {leader: none}}
  - {at_ms: 58000, expect: {leader: n0, lost: 0}}
