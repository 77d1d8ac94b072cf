scenario: >-
  The leader's node shuts down while another node, which is partitioned, is replaced by a new host.
source: found by the simulator
# A connection can outlive the host at its other end, so a voter is counted as remaining only if it
# has responded recently. Otherwise the last of three nodes would be left with a voter that never
# returns, and could never reach a majority again.
cluster: {seed: 35473, nodes: 3, config: {synchronous_mode: false, ttl: 5, loop_wait: 1, retry_timeout: 1}, stream_ms_max: 1500, copy_ms_max: 500, use_pg_rewind: false, heal_at: 19997}
story:
  - {at_ms: 11095, fault: {isolate: {target: n1, ms: 3326}}}
  - {at_ms: 12000, fault: {replace: {target: n1, ms: 3407}}}
  - {at_ms: 12975, fault: {stop: {target: leader, ms: 5207}}}
  - {at_ms: 15634, fault: {kill_daemon: {target: n1, back_ms: 665}}}
  - {at_ms: 15997, fault: {cut_one_way: {from: 2, to: 0, ms: 11654}}}
