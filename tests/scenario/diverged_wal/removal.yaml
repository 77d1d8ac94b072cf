scenario: >-
  An isolated primary acknowledges asynchronous commits. It saves their WAL before
  remove_data_directory_on_diverged_timelines removes its data.
source: promise P4
cluster:
  use_pg_rewind: false
  config: {ttl: 3, loop_wait: 1, synchronous_mode: false}
environment: {removes_diverged_data: true}
story:
  - {at_ms: 15000, fault: {isolate: {target: leader, ms: 8000}}}
  - {at_ms: 50000, expect: {leader: some, well: true}}
