scenario: >-
  A replica's replay fails at the same record after every start, for a quarter of an hour. The
  starts become rare, and the replica streams again within 90 s of the repair.
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, heal_at: 900000, stream_ms_max: 400, write_ms_max: 20000}
environment: {failing_replay: {node: 2, at_ms: 40000, ms: 765000}}
story:
  - {at_ms: 0, fault: {comes_late: {node: 2, ms: 20000}}}
  - {at_ms: 40000, fault: {kill_postgres: {target: n2}}}
  - {at_ms: 800000, expect: {well: false}}
  - {at_ms: 895000, expect: {well: true}}
