scenario: >-
  A replica build is canceled after the leader has changed twice.
source: found by random scenarios
# The replica streams from the leader that it was copied from, so the upstream that the node last
# recorded is no longer valid.
cluster: {seed: 8423, nodes: 3, config: {synchronous_mode: false, ttl: 2, loop_wait: 1, retry_timeout: 1}, copy_ms_max: 500, stream_ms_max: 400, start_ms_max: 3000, methods: [pitr], has_tool: true, heal_at: 29231}
story:
  - {at_ms: 11879, fault: {power_cut: {target: leader, ms: 5340}}}
  - {at_ms: 12000, fault: {reinitialize: {target: n2}}}
  - {at_ms: 13998, fault: {reinitialize: {target: n1}}}
  - {at_ms: 19624, fault: {power_cut: {target: leader, ms: 8330}}}
  - {at_ms: 20231, fault: {cancel_build: {target: n2}}}
