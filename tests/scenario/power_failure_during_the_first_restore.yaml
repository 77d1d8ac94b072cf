scenario: The only member loses power while it restores the cluster, and keeps its lease. The restore continues under a new guard.
source: surus sim --seed 8102000113 --nodes 1
cluster:
  nodes: 1
  methods: [pitr]
  heal_at: 10000
story:
  - {at_ms: 4000, expect: {initialized: false}}
  - {at_ms: 4000, fault: {power_cut: {target: n0, ms: 2000}}}
  - {at_ms: 30000, expect: {leader: n0}}
