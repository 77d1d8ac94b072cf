scenario: >-
  The old leader is killed during pg_rewind.
source: incident 30
cluster: {seed: 32, copy_ms_max: 4000, heal_at: 60000}
story:
  - {at_ms: 12000, fault: {isolate: {target: leader, ms: 8000}}}
  - {at_ms: 20900, fault: {kill_daemon: {target: n0, back_ms: 300}}}
  - {at_ms: 20900, fault: {kill_daemon: {target: n1, back_ms: 300}}}
  - {at_ms: 20900, fault: {kill_daemon: {target: n2, back_ms: 300}}}
  - {at_ms: 22500, fault: {power_cut: {target: n0, ms: 500}}}
  - {at_ms: 59000, expect: {leader: some, well: true}}
