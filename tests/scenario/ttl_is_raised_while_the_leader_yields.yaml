scenario: >-
  A longer ttl does not delay the failover from a leader whose disk hung.
source: promise P10
cluster: {seed: 10000149914, one_disk: true, start_ms_max: 3000}
story:
- {at_ms: 14881, fault: {stick_disk: {target: n0, ms: 5471}}}
- {at_ms: 15546, fault: {patch: {ttl: 30, voters_max: 3}}}
