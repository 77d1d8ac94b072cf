scenario: >-
  The sites swap roles, and swap back while a switchover is in progress and the remote site is down.
source: found by the simulator, seed 6191
# The standby_cluster section is added while the leader is still about to hand over. Every leader
# must have all acknowledged commits until a primary has stepped down. The remote site is behind and
# accepts no writes, so it must not be used as a rewind source.
cluster:
  seed: 6191
  config: {ttl: 30, loop_wait: 1, retry_timeout: 1, synchronous_mode: true, standby_cluster: {host: elsewhere, port: 5432}}
  heal_at: 85898
story:
  - {at_ms: 74144, fault: {stop: {target: leader, ms: 11048}}}
  - {at_ms: 78824, fault: {sites_change: {ms: 6296}}}
  - {at_ms: 79958, fault: {remote_down: {ms: 82655}}}
  - {at_ms: 83792, fault: switchover}
