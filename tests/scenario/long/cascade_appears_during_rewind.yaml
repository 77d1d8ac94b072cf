scenario: A pg_rewind continues when its member gets a source for cascading replication.
source: promise P9
cluster: {nodes: 3, seed: 3, heal_at: 200000, write_ms_max: 400, stream_ms_max: 400}
long_steps:
  - {at_ms: 10000, step: rewind, ms: 200000}
story:
  - {at_ms: 10000, fault: {isolate: {target: leader, ms: 15000}}}
  - {at_ms: 150000, fault: {tag: {target: n0, tag: replicatefrom}}}
  - {at_ms: 150000, fault: {tag: {target: n1, tag: replicatefrom}}}
