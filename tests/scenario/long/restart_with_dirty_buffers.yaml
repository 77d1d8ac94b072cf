scenario: A restart writes 70 s of dirty buffers while clients are served.
source: promise P9
cluster: {nodes: 3, seed: 7, heal_at: 20000, write_ms_max: 2000, stream_ms_max: 400}
long_steps:
  - {at_ms: 10000, step: checkpoint, ms: 70000}
story:
  - {at_ms: 9950, expect: {leader: some, promotions: 1}}
  - {at_ms: 10000, fault: {restart: {target: leader}}}
  - {at_ms: 78000, expect: {leader: same, promotions: 1}}
  - {at_ms: 88000, expect: {leader: same, promotions: 2}}
