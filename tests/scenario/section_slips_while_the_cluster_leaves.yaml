scenario: >-
  The sites swap roles and swap back while the leader is about to stop following the remote site.
  The standby_cluster section is then removed by mistake.
source: a mutation (the remote site is not evaluated again)
# The leader's proposal was evaluated before the remote site was promoted.
cluster: {seed: 4, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, standby_cluster: {host: elsewhere, port: 5432}}, operation_ms_max: 2500, heal_at: 50000}
story:
  - {at_ms: 35000, fault: {sites_change: {ms: 800}}}
  - {at_ms: 36400, fault: {section_slips: {ms: 12000}}}
