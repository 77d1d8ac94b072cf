scenario: >-
  The leader's node shuts down 50 ms after another node has failed permanently.
source: surus sim --seed 13021 --clustered
# The failed node was reachable just before. The remaining voters must respond after the request to
# give up the vote.
cluster: {seed: 13021, nodes: 3, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 1048576, synchronous_mode: true}, start_ms_max: 3000, heal_at: 18926}
story:
  - {at_ms: 10635, fault: {isolate: {target: n2, ms: 3028}}}
  - {at_ms: 17826, fault: {isolate: {target: n2, ms: 3937}}}
  - {at_ms: 17874, fault: {replace: {target: n2, ms: 9617}}}
  - {at_ms: 17926, fault: {stop: {target: leader, ms: 980}}}
