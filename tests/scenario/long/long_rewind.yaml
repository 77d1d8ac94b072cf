scenario: A pg_rewind of five minutes is awaited, and no base backup follows.
source: promise P9
cluster: {nodes: 3, seed: 7, heal_at: 30000, write_ms_max: 400, stream_ms_max: 400}
long_steps:
  - {at_ms: 10000, step: rewind, ms: 300000}
story:
  - {at_ms: 9950, expect: {leader: some}}
  - {at_ms: 10000, fault: {isolate: {target: leader, ms: 15000}}}
  - {at_ms: 310000, expect: {leader: another, well: false}}
  - {at_ms: 360000, expect: {well: true, copies: 2}}
