scenario: >-
  The operator requests a restart while a standby cluster is being initialized. The leader still has
  the guard from initialization, and PostgreSQL has not yet reported that it is a standby. It is
  nevertheless started as a standby.
source: a mutation (a restart takes the role from the last SQL result)
# Any of the three nodes may initialize the cluster. The request waits until then, and is handled
# before the guard is disarmed.
cluster: {seed: 44, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1, standby_cluster: {host: elsewhere, port: 5432}}, look_ms_max: 4000, operation_ms_max: 200, heal_at: 40000}
story:
  - {at_ms: 3000, fault: {restart: {target: n0}}}
  - {at_ms: 3000, fault: {restart: {target: n1}}}
  - {at_ms: 3000, fault: {restart: {target: n2}}}
  - {at_ms: 39000, expect: {leader: none}}
