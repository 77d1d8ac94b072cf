scenario: >-
  The standby leader rejects an impossible switchover while its PostgreSQL is stopped.
source: a mutation (an interrupted standby leader does not start PostgreSQL)
# Before starting PostgreSQL, the leader waits for the remote site, which is not responding. The
# server would stay stopped if the leader assumed that it was running.
cluster: {seed: 2130, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1, standby_cluster: {host: elsewhere, port: 5432}}, heal_at: 40000}
story:
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n2, tag: nofailover}}}
  - {at_ms: 20000, fault: {remote_down: {ms: 9000}}}
  - {at_ms: 21500, fault: {kill_postgres: {target: n0}}}
  - {at_ms: 23000, fault: switchover}
