scenario: The daemon of a replica is killed during a shutdown that hangs. The next daemon ends that shutdown.
source: promise P5
cluster: {config: {synchronous_mode: false, ttl: 30, loop_wait: 1}, heal_at: 100000}
story:
  - {at_ms: 15000, expect: {leader: n0}}
  - {at_ms: 16000, fault: {stop: {target: n1, ms: 4000}}}
  - {at_ms: 20000, fault: {kill_daemon: {target: n1, back_ms: 2000}}}
  - {at_ms: 80000, expect: {leader: n0, well: true}}
long_steps:
  - {at_ms: 15500, step: shutdown, ms: 1200000, progress_ms: 500}
