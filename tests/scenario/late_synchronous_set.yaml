scenario: >-
  A proposal of the synchronous set is applied long after the leader stopped waiting for it.
source: found by the simulator, seed 6922 of build 8c47588
# The leader proposes {n2} while the other nodes' disks hang. The proposal times out, and n2 stops
# streaming. PostgreSQL may now wait for fewer standbys only once that entry can no longer name n2.
# The entry is applied ten seconds later, and n2 lacks all commits acknowledged in the meantime.
cluster:
  seed: 1
  config: {ttl: 30, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}
  flush_ms_max: 200
  write_ms_max: 30
  heal_at: 45000
story:
  - {at_ms: 5500, fault: {stick_disk: {target: n1, ms: 16000}}}
  - {at_ms: 5500, fault: {stick_disk: {target: n2, ms: 16000}}}
  - {at_ms: 8500, fault: {kill_postgres: {target: n1}}}
  - {at_ms: 8500, fault: {kill_postgres: {target: n2}}}
  - {at_ms: 20000, expect: {leader: some, promotions: 1}}
