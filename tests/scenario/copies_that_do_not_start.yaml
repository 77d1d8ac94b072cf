scenario: >-
  About one in three operations (base backups, starts and rewinds) fails at random. Operations are
  retried until the cluster is healthy.
source: incident 20
cluster: {seed: 21, operations_fail: 300, heal_at: 90000}
story:
  - {at_ms: 30000, fault: {reinitialize: {target: n2}}}
