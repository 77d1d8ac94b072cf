scenario: >-
  The standby_cluster section is removed by mistake while the remote site accepts writes. No member
  is promoted.
source: incident 23
cluster: {seed: 23, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, standby_cluster: {host: elsewhere, port: 5432}}, heal_at: 60000}
story:
  - {at_ms: 20000, expect: {leader: none}}
  - {at_ms: 20001, fault: {section_slips: {ms: 12000}}}
  - {at_ms: 31000, expect: {leader: none}}
