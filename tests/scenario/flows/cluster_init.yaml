scenario: >-
  initdb fails on the first member that tries it. Another attempt hangs before it publishes the
  cluster, and its host loses power. The cluster is still initialized only once.
story:
  - {at_ms: 0, fault: {fail_step: {target: any, step: bootstrap.creating, count: 1}}}
  - {at_ms: 0, fault: {hang_step: {target: leader, step: cluster_init.publishing, count: 1}}}
  - {at_ms: 30000, expect: {states: {any: cluster_init.failed, leader: cluster_init.publishing}}}
  - {at_ms: 30000, expect: {initialized: false}}
  - {at_ms: 31000, fault: {power_cut: {target: leader, ms: 20000}}}
  - {at_ms: 100000, expect: {initialized: true, well: true}}
