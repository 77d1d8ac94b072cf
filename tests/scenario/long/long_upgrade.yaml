scenario: A pg_upgrade of twelve minutes is awaited, and no other member is promoted.
source: promise P9
cluster: {nodes: 3, seed: 7, heal_at: 20000, write_ms_max: 2000, stream_ms_max: 400}
cutovers:
  - {at_ms: 10000, request: upgrade}
long_steps:
  - {at_ms: 10000, step: upgrade, ms: 720000}
story:
  - {at_ms: 9950, expect: {leader: some}}
  - {at_ms: 725000, expect: {leader: none}}
  - {at_ms: 780000, expect: {leader: same, well: true, lost: 0}}
