scenario: >-
  All links fail for longer than the watchdog's timeout. The daemon feeds the device while
  the primary is suspended, so the host is not reset.
source: promise P8
cluster: {seed: 82, watchdog: true, config: {ttl: 10}, heal_at: 90000}
story:
  - {at_ms: 49990, expect: {leader: some, well: true, promotions: 1}}
  - {at_ms: 50000, fault: {isolate: {target: n0, ms: 30000}}}
  - {at_ms: 50000, fault: {isolate: {target: n1, ms: 30000}}}
  - {at_ms: 50000, fault: {isolate: {target: n2, ms: 30000}}}
  - {at_ms: 84000, expect: {leader: same, promotions: 1}}
