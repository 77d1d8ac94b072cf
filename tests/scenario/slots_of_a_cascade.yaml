scenario: >-
  Two members stream from other replicas. Their slots on the leader are unused, and the leader does
  not retain WAL that they already have.
source: conformance SL-4, SL-42
cluster: {seed: 12, nodes: 5, heal_at: 40000}
story:
  - {at_ms: 20000, fault: {tag: {target: n0, tag: replicatefrom}}}
  - {at_ms: 20000, fault: {tag: {target: n2, tag: replicatefrom}}}
  - {at_ms: 39000, expect: {leader: some, slots: 4}}
