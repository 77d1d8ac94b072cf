scenario: Foreign data stays in place.
cluster: {heal_at: 31000}
story:
  - {at_ms: 0, fault: {comes_late: {node: 2, ms: 10000}}}
  - {at_ms: 30000, fault: {stranger: {target: n2, runs: false}}}
  - {at_ms: 65000, expect: {well: false, copies: 2}}
