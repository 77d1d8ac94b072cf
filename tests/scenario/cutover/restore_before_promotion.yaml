scenario: A restore begins after a grant and before the new leader starts its timeline.
source: promise P4
cluster:
  nodes: 5
  config: {synchronous_mode: false, ttl: 10, loop_wait: 1, retry_timeout: 1}
story:
  - {at_ms: 21000, fault: {power_cut: {target: leader, ms: 20000}}}
  # The successor cannot store its grant until the restore has reserved the next timeline.
  - {at_ms: 30000, fault: {stick_disk: {target: n1, ms: 4000}}}
cutovers: [{at_ms: 32500, request: restore}, {at_ms: 60000, request: cancel}]
