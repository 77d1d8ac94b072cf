scenario: >-
  The old leader has diverged and may not use pg_rewind. Its data is moved aside and the node is
  rebuilt.
source: incident 30
cluster: {seed: 33, use_pg_rewind: false, stream_ms_max: 400, heal_at: 60000}
story:
  - {at_ms: 12000, fault: {isolate: {target: leader, ms: 8000}}}
  - {at_ms: 59000, expect: {leader: some, well: true}}
