scenario: >-
  A primary that is not responding yet is not treated as a standby leader.
source: found by the simulator, seed 104702 of an earlier build
# The cluster is configured to follow the remote site again. A slow poll has not yet reported that
# PostgreSQL accepts writes.
cluster: {seed: 89343, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, standby_cluster: {host: elsewhere, port: 5432}}, look_ms_max: 4000, start_ms_max: 3000, heal_at: 31791}
story:
  - {at_ms: 12000, fault: {sites_change: {ms: 14249}}}
  - {at_ms: 21557, fault: {remote_down: {ms: 1219}}}
  - {at_ms: 24119, fault: {restart: {target: leader}}}
  - {at_ms: 27791, fault: {kill_postgres: {target: leader}}}
