scenario: >-
  During a pause, both standbys are promoted manually at the same LSN and start the same timeline.
  After the pause they become standbys again, and one is elected and starts the next timeline. The
  other does not mistake its own commits for part of that timeline's history.
source: surus sim --seed 1797975396833 --clustered
cluster: {seed: 1, config: {ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 40000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 14000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 14000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 17500, expect: {leader: n2, well: true}}
  # n2 does not learn of the pause, so its guard stops PostgreSQL and it cannot become the leader
  # again.
  - {at_ms: 18000, fault: {isolate: {target: n2, ms: 10000}}}
  - {at_ms: 19000, fault: {pause: {ms: 9300}}}
  - {at_ms: 20000, fault: {promote_by_hand: {target: n0}}}
  - {at_ms: 20000, fault: {promote_by_hand: {target: n1}}}
