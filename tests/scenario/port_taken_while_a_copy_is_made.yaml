scenario: >-
  A replica is reinitialized, and another process is using PostgreSQL's port when the copy
  completes.
source: >-
  found by reading the chart, which discarded the copy and made a new one for as long as the port
  was in use
# Two copies are made initially and one at the operator's request. The last copy is started as soon
# as the port is free.
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, seed: 31, nodes: 3, heal_at: 90000}
story:
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n2, tag: nofailover}}}
  - {at_ms: 30000, fault: {take_port: {target: n2, ms: 25000}}}
  - {at_ms: 30100, fault: {reinitialize: {target: n2}}}
  - {at_ms: 50000, expect: {leader: n0, copies: 3, well: false}}
  - {at_ms: 85000, expect: {leader: n0, copies: 3, well: true}}
