scenario: >-
  Another process is using PostgreSQL's port when the restore of a new cluster completes.
source: >-
  found by reading the chart, which moved the restore aside and repeated it for as long as the port
  was in use
cluster: {seed: 18, nodes: 1, methods: [pitr], heal_at: 60000}
story:
  - {at_ms: 1, fault: {take_port: {target: n0, ms: 25000}}}
  - {at_ms: 24000, expect: {initialized: false}}
  - {at_ms: 59000, expect: {leader: n0, well: true, initialized: true}}
