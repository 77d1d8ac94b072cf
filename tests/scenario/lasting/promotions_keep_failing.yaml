scenario: Promotions that keep failing are repeated at a decreasing rate
source: each request to promote uses up a timeline ID
cluster: {witnesses: 1, heal_at: 880001, write_ms_max: 20000, stream_ms_max: 400}
environment: {promotion_fails_ms: [40000, 840000]}
story:
  - {at_ms: 40000, fault: {power_cut: {target: leader, ms: 20000}}}
  - {at_ms: 839999, expect: {well: false}}
  - {at_ms: 880000, expect: {well: true}}
