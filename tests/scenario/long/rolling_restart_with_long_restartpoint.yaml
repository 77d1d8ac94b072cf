scenario: A rolling restart waits for a replica's restartpoint of one minute, and then completes.
source: promise P9
cluster: {nodes: 3, seed: 7, heal_at: 20000, write_ms_max: 2000, stream_ms_max: 400}
long_steps:
  - {at_ms: 10000, step: checkpoint, ms: 60000}
story:
  - {at_ms: 9950, expect: {leader: some}}
  - {at_ms: 10000, fault: {rolling_restart: {}}}
  - {at_ms: 70000, expect: {leader: same}}
  - {at_ms: 130000, expect: {leader: another, well: true, lost: 0}}
