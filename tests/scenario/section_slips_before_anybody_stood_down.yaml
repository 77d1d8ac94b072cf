scenario: >-
  The standby_cluster section is restored, and removed again by mistake, before the primary has
  stepped down. The primary then fails.
source: found by random scenarios
# Until the primary has stepped down, every leader must have the commits acknowledged at this site,
# so a lagging standby is not promoted.
cluster: {seed: 22078, nodes: 3, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true, standby_cluster: {host: elsewhere, port: 5432}}, look_ms_max: 200, heal_at: 33681}
story:
  - {at_ms: 12000, fault: {sites_change: {ms: 6356}}}
  - {at_ms: 15579, fault: {stall_streams: {ms: 8046}}}
  - {at_ms: 18763, fault: {section_slips: {ms: 6545}}}
  - {at_ms: 19427, fault: {power_cut: {target: leader, ms: 10808}}}
