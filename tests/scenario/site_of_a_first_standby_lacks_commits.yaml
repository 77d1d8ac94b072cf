scenario: >-
  A new primary has named a standby in another site that still lacks earlier commits, and fails. No member may report
  that the loss of the primary's site loses no commit.
source: promise P2; surus sim --seed 2011385 --sites 2+1
cluster:
  seed: 2011385
  sites: [dc1, dc1, dc2]
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, member_slots_ttl: 20, slots: {archive: {type: physical}}, failsafe_mode: true}
  methods: [pitr, initdb]
  silent_power_cuts: true
  reload_ms_max: 200
  ppm: [-4900, 2477, 134]
  stream_ms_max: 15
  write_ms_max: 30
story:
  - {at_ms: 8094, fault: {isolate: {target: leader, ms: 1025}}}
  - {at_ms: 9032, fault: {power_cut: {target: leader, ms: 922}}}
  - {at_ms: 9515, fault: {cut_one_way: {from: 2, to: 0, ms: 1458}}}
  - {at_ms: 11036, fault: {stall_streams: {ms: 3871}}}
  - {at_ms: 13114, fault: {power_cut: {target: leader, ms: 9000}}}
  - {at_ms: 17000, expect: {leader: none}}
  - {at_ms: 18201, fault: {lose_site: {target: leader, ms: 7619}}}
