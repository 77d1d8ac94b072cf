scenario: >-
  A node loses power while it is giving up its vote, and then remains in the cluster.
source: found by random scenarios
# A daemon that crashed during shutdown resumes giving up its vote, and then learns that it is to
# keep running. From then on it is no longer leaving. Otherwise it would never become a voter again,
# and the next failure would cost the majority.
cluster: {seed: 67953, nodes: 3, config: {ttl: 2, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}, heal_at: 30939}
story:
  - {at_ms: 12000, fault: {stop: {target: n1, ms: 3124}}}
  - {at_ms: 12693, fault: {freeze: {target: n1, ms: 1670}}}
  - {at_ms: 14960, fault: {stall_streams: {ms: 6451}}}
  - {at_ms: 21743, fault: {stop: {target: n0, ms: 7586}}}
  - {at_ms: 21939, fault: {power_cut: {target: leader, ms: 8315}}}
