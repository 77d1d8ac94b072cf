scenario: >-
  During a pause without a leader, an operator promotes both standbys manually, and they start the
  same timeline. Resuming is refused because their timelines could not be distinguished. The
  operator first makes one of them the leader, and the other follows it.
source: conformance PA-54
cluster: {seed: 21, config: {ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 65000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 15900, expect: {leader: n2, well: true}}
  - {at_ms: 16000, fault: {stop: {target: n2, ms: 34000}}}
  - {at_ms: 20000, fault: {pause: {ms: 12000}}}
  - {at_ms: 22000, fault: {promote_by_hand: {target: n0}}}
  - {at_ms: 22000, fault: {promote_by_hand: {target: n1}}}
  - {at_ms: 26000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 26000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 31500, expect: {leader: none}}
  - {at_ms: 50000, expect: {leader: some}}
  - {at_ms: 85000, expect: {leader: some, well: true}}
