scenario: The recovery of a replica continues over a switchover and beyond its start timeout.
source: promise P9
cluster: {nodes: 3, seed: 7, heal_at: 20000, write_ms_max: 2000, stream_ms_max: 400}
long_steps:
  - {at_ms: 10000, step: recovery, ms: 700000}
story:
  - {at_ms: 9950, expect: {leader: n0}}
  - {at_ms: 10000, fault: {kill_postgres: {target: n2}}}
  - {at_ms: 19000, fault: switchover}
  - {at_ms: 700000, expect: {leader: another, well: false}}
  - {at_ms: 730000, expect: {well: true, copies: 2}}
