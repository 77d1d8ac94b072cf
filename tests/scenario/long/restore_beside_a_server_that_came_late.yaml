scenario: A host with a running server of another cluster joins while the first restore has a long shutdown. That server is not the leader.
source: surus sim --seed 8200000031
cluster: {adopts: running, methods: [pitr], heal_at: 12000}
story:
  - {at_ms: 0, fault: {comes_late: {node: 0, ms: 9689}}}
long_steps:
  - {at_ms: 0, step: shutdown, ms: 200000}
