scenario: A standby leader tries again to disarm its guard after a failure.
source: promise P5
cluster:
  seed: 8
  heal_at: 5000
  config:
    standby_cluster: {host: elsewhere, port: 5432}
    peer_cluster: {host: elsewhere, port: 5432}
story:
- {at_ms: 2747, fault: {fail_operations: {target: n0, count: 1}}}
