scenario: A standby leader tries again to disarm its guard after a failure.
source: promise P5
cluster:
  seed: 1
  heal_at: 5000
  config:
    standby_cluster: {host: elsewhere, port: 5432}
story:
- {at_ms: 3842, fault: {fail_operations: {target: n0, count: 1}}}
- {at_ms: 90000, expect: {well: true}}
