scenario: A standby_cluster section that is restored just as the faults end remains in place.
cluster:
  nodes: 1
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, standby_cluster: {host: remote}}
story:
  - {at_ms: 55000, fault: {section_slips: {ms: 10000}}}
  - {at_ms: 80000, expect: {leader: n0, promotions: 0, well: true}}
