scenario: >-
  The leader is asked to stop while another member is partitioned, and its daemon is killed before
  it has left the cluster.
source: >-
  a mutation (a node that was once asked to stop is treated as leaving forever), clustered scenario
  4872
# The daemon is restarted and is treated as a remaining member.
cluster:
  seed: 4872
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}
  look_ms_max: 1500
  flush_ms_max: 400
  copy_ms_max: 4000
  stream_ms_max: 1500
  heal_at: 16620
story:
  - {at_ms: 11575, fault: {isolate: {target: n0, ms: 3933}}}
  - {at_ms: 13613, fault: {stop: {target: leader, ms: 10892}}}
  - {at_ms: 15620, fault: {kill_daemon: {target: leader, back_ms: 590}}}
