scenario: >-
  The server on a new copy could not be stopped and keeps running. The leader from which it was
  copied then fails, and the last WAL of the copy is lost with it.
source: found by random scenarios; rewritten
# The data directory cannot be emptied while the earlier copy's server is running, so that server is
# stopped first. n1 receives no WAL from just before the copy, and later becomes the leader.
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, seed: 747, copy_ms_max: 200, start_ms_max: 6000, write_ms_max: 30, heal_at: 60000}
story:
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n2, tag: nofailover}}}
  - {at_ms: 35000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 36000, fault: {stall_streams: {ms: 20000}}}
  - {at_ms: 36500, fault: {reinitialize: {target: n2}}}
  - {at_ms: 37500, fault: {fail_operations: {target: n2, count: 2}}}
  - {at_ms: 44000, fault: {power_cut: {target: n0, ms: 15000}}}
  - {at_ms: 55000, expect: {leader: n1}}
