scenario: >-
  The standby_cluster section is removed by mistake just after the remote site was promoted.
source: found by random scenarios
# The last poll of the remote site preceded its promotion and shows that it accepts no writes. A
# poll is valid only if it was made under the current configuration.
cluster: {seed: 57441, nodes: 3, config: {synchronous_mode: false, ttl: 2, loop_wait: 1, retry_timeout: 1, standby_cluster: {host: elsewhere, port: 5432}}, look_ms_max: 500, flush_ms_max: 400, heal_at: 28138}
story:
  - {at_ms: 10015, fault: {sites_change: {ms: 6887}}}
  - {at_ms: 12000, fault: {section_slips: {ms: 2952}}}
  - {at_ms: 17313, fault: {section_slips: {ms: 1315}}}
