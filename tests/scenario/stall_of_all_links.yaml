scenario: >-
  All links fail for the default `primary_suspend_timeout`. The guard suspends the primary and resumes
  it, so the server is never started again. When a suspension outlasts the limit, the guard stops it.
source: promise P8
cluster: {seed: 81, config: {synchronous_mode: false, ttl: 10}, heal_at: 135000}
story:
  - {at_ms: 29990, expect: {leader: some, well: true, promotions: 1}}
  - {at_ms: 30000, fault: {isolate: {target: n0, ms: 30000}}}
  - {at_ms: 30000, fault: {isolate: {target: n1, ms: 30000}}}
  - {at_ms: 30000, fault: {isolate: {target: n2, ms: 30000}}}
  - {at_ms: 59000, expect: {leader: none}}
  - {at_ms: 63000, expect: {leader: some, promotions: 1, timeline: 1}}
  - {at_ms: 70000, fault: {isolate: {target: n0, ms: 45000}}}
  - {at_ms: 70000, fault: {isolate: {target: n1, ms: 45000}}}
  - {at_ms: 70000, fault: {isolate: {target: n2, ms: 45000}}}
  - {at_ms: 134000, expect: {leader: some, promotions: 2}}
