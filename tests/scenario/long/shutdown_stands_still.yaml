scenario: A shutdown that stands still after a minute becomes an immediate shutdown 45 s later.
source: promise P9
cluster: {nodes: 3, seed: 7, heal_at: 20000, write_ms_max: 2000, stream_ms_max: 400}
long_steps:
  - {at_ms: 10000, step: shutdown, ms: 7200000, progress_ms: 60000}
story:
  - {at_ms: 10000, fault: {restart: {target: leader}}}
  - {at_ms: 110000, expect: {leader: none}}
  - {at_ms: 130000, expect: {well: true}}
