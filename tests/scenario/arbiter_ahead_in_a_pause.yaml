scenario: >-
  During a pause, a new arbiter whose Raft log is ahead answers the leader's renewals. The guard is
  not given a deadline again, because a deadline would stop PostgreSQL if the daemon then exited.
source: conformance PA-30
cluster: {seed: 3, config: {synchronous_mode: false, ttl: 2, loop_wait: 1, retry_timeout: 1}, flush_ms_max: 400, heal_at: 32000}
story:
  - {at_ms: 12000, fault: {pause: {ms: 15000}}}
  - {at_ms: 14000, fault: {stop: {target: arbiter, ms: 3000}}}
  - {at_ms: 20000, fault: {stop: {target: arbiter, ms: 3000}}}
