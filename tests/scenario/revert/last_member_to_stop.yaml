scenario: >-
  A member is reverted to a time at which all were stopped and it was the only voter. It does not
  continue alone.
cluster:
  config: {ttl: 10, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}
revert: {target: n0, snapshot_ms: 28000, at_ms: 45000, ms: 500}
story:
  - {at_ms: 19000, expect: {leader: n0}}
  - {at_ms: 20000, fault: {stop: {target: n2, ms: 10000}}}
  - {at_ms: 22000, fault: {stop: {target: n1, ms: 8000}}}
  - {at_ms: 25000, fault: {stop: {target: n0, ms: 5000}}}
  - {at_ms: 90000, expect: {lost: 0, well: true, voters: 3}}
