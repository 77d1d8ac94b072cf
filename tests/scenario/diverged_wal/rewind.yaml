scenario: >-
  An isolated primary acknowledges asynchronous commits. It saves their WAL permanently before it is
  rewound.
source: promise P4
cluster:
  config: {ttl: 3, loop_wait: 1, synchronous_mode: false}
story:
  - {at_ms: 15000, fault: {isolate: {target: leader, ms: 8000}}}
  - {at_ms: 50000, expect: {leader: some, well: true}}
