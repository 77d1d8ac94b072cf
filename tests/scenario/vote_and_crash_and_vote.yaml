scenario: >-
  Voters repeatedly crash immediately after voting. No voter votes twice in a term.
source: incident 3
cluster: {seed: 651, nodes: 5, flush_ms_max: 400, heal_at: 20000}
story:
  - {at_ms: 12000, fault: {isolate: {target: arbiter, ms: 7000}}}
  - {at_ms: 13380, fault: {kill_daemon: {target: n0, back_ms: 28}}}
  - {at_ms: 13501, fault: {kill_daemon: {target: n1, back_ms: 55}}}
  - {at_ms: 13547, fault: {kill_daemon: {target: n3, back_ms: 17}}}
  - {at_ms: 14129, fault: {kill_daemon: {target: n0, back_ms: 47}}}
  - {at_ms: 14377, fault: {kill_daemon: {target: n2, back_ms: 9}}}
  - {at_ms: 14383, fault: {kill_daemon: {target: n2, back_ms: 44}}}
  - {at_ms: 15541, fault: {kill_daemon: {target: n2, back_ms: 49}}}
  - {at_ms: 16479, fault: {kill_daemon: {target: n4, back_ms: 26}}}
  - {at_ms: 16979, fault: {kill_daemon: {target: n0, back_ms: 32}}}
  - {at_ms: 19999, expect: {leader: some}}
