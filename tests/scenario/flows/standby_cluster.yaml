scenario: >-
  The first copy of the other site fails for a while. The standby cluster then follows a failover
  there, and is promoted when that site is lost.
cluster:
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, standby_cluster: {host: remote, port: 5432}}
story:
  - {at_ms: 0, fault: {comes_late: {node: 2, ms: 5000}}}
  - {at_ms: 0, fault: {fail_step: {target: leader, step: replica_build.copying, ms: 15000}}}
  - {at_ms: 14000, expect: {initialized: false, standby_leader: none}}
  - at_ms: 50000
    expect: {leader: some, well: true, timeline: 1, states: {leader: standby_leader.leading_standbys}}
  - {at_ms: 51000, fault: {remote_failover: {lost_records: 20}}}
  - {at_ms: 90000, expect: {standby_leader: some, well: true, timeline: 2}}
  - {at_ms: 91000, fault: {remote_down: {ms: 30000}}}
  - {at_ms: 95000, expect: {standby_leader: same, well: false}}
  - {at_ms: 96000, fault: promote_cluster}
  - {at_ms: 115000, expect: {leader: same, standby_leader: none, well: true, timeline: 3}}
