scenario: A release that reached no majority is repeated, so writes do not wait for the expiry.
source: promise P10
cluster:
  seed: 7
  heal_at: 60000
  adopts: running
  config: {ttl: 60, loop_wait: 1, retry_timeout: 1}
story:
  - {at_ms: 29950, expect: {leader: n0}}
  - {at_ms: 30000, fault: {isolate: {target: n0, ms: 15000}}}
  - {at_ms: 30100, fault: {remove_data: {target: n0}}}
  - {at_ms: 58000, expect: {leader: another}}
