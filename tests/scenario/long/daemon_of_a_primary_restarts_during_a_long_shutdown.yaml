scenario: The daemon of a primary is killed during a shutdown that makes progress. The next daemon waits for it.
source: promise P9
cluster: {config: {ttl: 30, loop_wait: 1, primary_start_timeout: 60}, heal_at: 100000}
story:
  - {at_ms: 15000, expect: {leader: n0}}
  - {at_ms: 16000, fault: {stop: {target: n0, ms: 4000}}}
  - {at_ms: 20000, fault: {kill_daemon: {target: n0, back_ms: 2000}}}
long_steps:
  - {at_ms: 15500, step: shutdown, ms: 200000}
