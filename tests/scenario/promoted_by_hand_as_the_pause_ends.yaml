scenario: >-
  During a pause without a leader, an operator promotes both standbys manually, and they start the
  same timeline. The second promotion finishes as the pause ends, so no earlier poll detects it, and
  both servers become standbys. One later becomes the leader. The other does not mistake its own
  commits for part of that leader's history.
source: surus sim --seed 1797976104931
cluster: {seed: 21, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 55000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 15900, expect: {leader: n2, well: true}}
  - {at_ms: 16000, fault: {stop: {target: n2, ms: 34000}}}
  - {at_ms: 20000, fault: {pause: {ms: 12000}}}
  - {at_ms: 22000, fault: {promote_by_hand: {target: n0}}}
  - {at_ms: 31800, fault: {promote_by_hand: {target: n1}}}
  - {at_ms: 35900, expect: {leader: none}}
  - {at_ms: 36000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 36000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 54000, expect: {leader: n0, timeline: 3}}
