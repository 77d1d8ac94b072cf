scenario: >-
  The primary stops, and both replicas receive its last WAL. The one that has replayed it is promoted
  at once, although the name of the other sorts first.
source: patroni/patroni#1179
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, seed: 3, heal_at: 30000}
story:
  - {at_ms: 12000, expect: {leader: n0}}
  - {at_ms: 12001, fault: {stall_streams: {ms: 2500}}}
  - {at_ms: 12002, fault: {delay_replay: {target: n1, ms: 8000}}}
  - {at_ms: 13000, fault: {stop: {target: n0, ms: 8000}}}
  - {at_ms: 17000, expect: {leader: n2, lost: 0}}
