scenario: A primary that stops sends all WAL to its only successor.
source: promise P10
cluster:
  seed: 7
  heal_at: 70000
  adopts: running
  config: {ttl: 5, loop_wait: 1, retry_timeout: 1}
environment:
  slow_receiver: {node: 1, at_ms: 12000, ms: 55000}
story:
  - {at_ms: 1, fault: {tag: {target: n2, tag: nofailover}}}
  - {at_ms: 19950, expect: {leader: n0}}
  - {at_ms: 20000, fault: {stop: {target: n0, ms: 60000}}}
  - {at_ms: 60000, expect: {leader: none, lost: 0}}
  - {at_ms: 75000, expect: {leader: some, lost: 0}}
