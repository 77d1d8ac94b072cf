scenario: A restore that is ready waits for the operator.
cluster: {heal_at: 25000}
cutovers: [{at_ms: 20000, request: restore}]
story:
  - {at_ms: 70000, expect: {states: {any: cutover.ready}}}
