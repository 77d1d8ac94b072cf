scenario: >-
  The guard of a primary with 2,000 sessions needs seconds to suspend it. The primary survives a stall of
  all links. When it is isolated, it stops committing before another member is promoted.
source: promises P1 and P8
cluster: {seed: 83, config: {synchronous_mode: false, ttl: 10, postgresql: {parameters: {max_connections: 2000}}}, heal_at: 100000}
story:
  - {at_ms: 29990, expect: {leader: some, well: true, promotions: 1}}
  - {at_ms: 30000, fault: {isolate: {target: n0, ms: 15000}}}
  - {at_ms: 30000, fault: {isolate: {target: n1, ms: 15000}}}
  - {at_ms: 30000, fault: {isolate: {target: n2, ms: 15000}}}
  - {at_ms: 55000, expect: {leader: some, promotions: 1, timeline: 1}}
  - {at_ms: 60000, fault: {isolate: {target: leader, ms: 20000}}}
  - {at_ms: 78000, expect: {leader: another}}
  - {at_ms: 99000, expect: {leader: same, well: true}}
