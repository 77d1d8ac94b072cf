scenario: >-
  A standby leader that is being copied does not give way to a diverged member in a handover.
source: promise P11
cluster:
  seed: 10000132574
  nodes: 5
  config:
    ttl: 2
    standby_cluster: {host: elsewhere, port: 5432}
    peer_cluster: {host: elsewhere, port: 5432}
  voters_max: 3
  look_ms_max: 300
  ppm: [-4900, 0, -2342, 0, -4900]
  stream_ms_max: 400
  heal_at: 25686
story:
- {at_ms: 1, fault: {cut_one_way: {from: 3, to: 0, ms: 4238}}}
- {at_ms: 8891, fault: {tag: {target: arbiter, tag: novote}}}
- {at_ms: 11501, fault: {kill_postgres: {target: leader}}}
- {at_ms: 12115, fault: {remote_down: {ms: 5085}}}
- {at_ms: 16299, fault: {isolate: {target: leader, ms: 1975}}}
- {at_ms: 23169, fault: {reinitialize: {target: leader}}}
- {at_ms: 24686, fault: {sites_change: {ms: 13448}}}
