scenario: The other site returns from an outage on the same timeline.
cluster:
  nodes: 1
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, standby_cluster: {host: remote}}
story:
  - {at_ms: 20000, fault: {remote_down: {ms: 5000}}}
  - {at_ms: 50000, expect: {well: true, timeline: 1, upstreams: {n0: other_site}}}
