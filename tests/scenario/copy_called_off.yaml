scenario: >-
  A replica build is canceled while it is running, and a new build follows.
source: a mutation (a canceled build is assumed to have set its replica's upstream)
cluster: {seed: 45, copy_ms_max: 4000, heal_at: 45000}
story:
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n2, tag: nofailover}}}
  - {at_ms: 25000, fault: {reinitialize: {target: n2}}}
  - {at_ms: 25700, fault: {cancel_build: {target: n2}}}
  - {at_ms: 44000, expect: {leader: n0, well: true}}
