scenario: pg_rewind fails for 50 s without changing the data, and then succeeds.
source: promise P9
cluster: {nodes: 3, seed: 7, heal_at: 120000, write_ms_max: 400, stream_ms_max: 400}
environment: {rewind_fails_ms: 50000}
story:
  - {at_ms: 10000, fault: {isolate: {target: leader, ms: 15000}}}
  - {at_ms: 70000, expect: {well: false, copies: 2}}
  - {at_ms: 115000, expect: {well: true, copies: 2}}
