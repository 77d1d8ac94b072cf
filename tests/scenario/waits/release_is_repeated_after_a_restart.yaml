scenario: A restarted daemon repeats the release that its predecessor could not commit.
source: promise P10
cluster:
  seed: 7
  heal_at: 60000
  adopts: running
  config: {ttl: 60, loop_wait: 1, retry_timeout: 1}
story:
  - {at_ms: 29950, expect: {leader: n0}}
  - {at_ms: 30000, fault: {isolate: {target: n0, ms: 20000}}}
  - {at_ms: 30100, fault: {stop: {target: n0, ms: 20000}}}
  - {at_ms: 70000, expect: {leader: some, lost: 0}}
