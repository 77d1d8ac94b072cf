scenario: >-
  A switch without a leader keeps the data of the last primary, and not that of a diverged member.
source: promise P5
cluster:
  seed: 10000177907
  methods: [pitr, initdb]
  has_script: false
  pre_promote: true
  silent_power_cuts: true
  operation_ms_max: 300
  write_ms_max: 400
  heal_at: 48586
story:
- {at_ms: 9500, fault: {isolate: {target: leader, ms: 10465}}}
- {at_ms: 25292, fault: {power_cut: {target: arbiter, ms: 13931}}}
- {at_ms: 35546, fault: {power_cut: {target: n1, ms: 12335}}}
cutovers:
- {at_ms: 24775, request: restore}
- {at_ms: 28257, request: switch}
- {at_ms: 30005, request: undo}
- {at_ms: 33620, request: finish}
- {at_ms: 36608, request: upgrade}
- {at_ms: 40548, request: cancel}
environment: {rewind_fails_ms: 36038}
