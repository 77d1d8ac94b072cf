scenario: >-
  All links fail for a minute. The guard suspends the primary and resumes it, so the server is never
  started again. Without a majority for longer than the limit, the guard stops it.
source: promise P8
cluster: {seed: 81, config: {ttl: 10}, heal_at: 260000}
story:
  - {at_ms: 29990, expect: {leader: some, well: true, promotions: 1}}
  - {at_ms: 30000, fault: {isolate: {target: n0, ms: 60000}}}
  - {at_ms: 30000, fault: {isolate: {target: n1, ms: 60000}}}
  - {at_ms: 30000, fault: {isolate: {target: n2, ms: 60000}}}
  - {at_ms: 89000, expect: {leader: none}}
  - {at_ms: 93000, expect: {leader: some, promotions: 1, timeline: 1}}
  - {at_ms: 100000, fault: {isolate: {target: n0, ms: 140000}}}
  - {at_ms: 100000, fault: {isolate: {target: n1, ms: 140000}}}
  - {at_ms: 100000, fault: {isolate: {target: n2, ms: 140000}}}
  - {at_ms: 259000, expect: {leader: some, promotions: 2}}
