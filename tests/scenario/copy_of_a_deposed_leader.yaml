scenario: >-
  The leader is deposed while a base backup is taken from it, and the new replica starts under the
  next leader.
source: found by random scenarios
# A copy of the old leader's data must not wait for the new leader's WAL position, because it would
# wait forever.
cluster: {seed: 52157, nodes: 3, config: {ttl: 3, loop_wait: 1, retry_timeout: 1}, stream_ms_max: 400, copy_ms_max: 4000, look_ms_max: 200, heal_at: 22587}
story:
  - {at_ms: 12000, fault: {reinitialize: {target: n2}}}
  - {at_ms: 12082, fault: {power_cut: {target: leader, ms: 1285}}}
  - {at_ms: 12623, fault: {isolate: {target: n2, ms: 1105}}}
  - {at_ms: 13587, fault: {isolate: {target: leader, ms: 4570}}}
