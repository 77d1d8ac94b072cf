scenario: The daemon of a suspended primary returns just as the guard's wait for it ends. The primary is stopped at that stated limit.
source: surus sim --seed 7204000492
cluster:
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1}
  heal_at: 30000
story:
  - {at_ms: 12000, fault: {freeze: {target: n1, ms: 16000}}}
  - {at_ms: 12000, fault: {freeze: {target: n2, ms: 16000}}}
  - {at_ms: 13000, fault: {kill_daemon: {target: n0, back_ms: 9955}}}
