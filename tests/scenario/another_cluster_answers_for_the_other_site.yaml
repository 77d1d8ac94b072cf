scenario: >-
  A different cluster responds at the remote site's address and is not followed.
source: incident 23
cluster: {seed: 24, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1, standby_cluster: {host: elsewhere, port: 5432}}, heal_at: 60000}
story:
  - {at_ms: 20001, fault: {remote_replaced: {ms: 9000}}}
  - {at_ms: 22000, fault: {power_cut: {target: leader, ms: 3000}}}
