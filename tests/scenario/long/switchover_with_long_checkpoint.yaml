scenario: A switchover completes after a checkpoint of five minutes.
source: promise P9
cluster: {nodes: 3, seed: 7, heal_at: 20000, write_ms_max: 2000, stream_ms_max: 400}
long_steps:
  - {at_ms: 10000, step: checkpoint, ms: 300000}
story:
  - {at_ms: 9950, expect: {leader: some}}
  - {at_ms: 10000, fault: switchover}
  - {at_ms: 305000, expect: {leader: same}}
  - {at_ms: 325000, expect: {leader: another, lost: 0}}
