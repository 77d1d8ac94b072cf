scenario: A step of the bootstrap fails while PostgreSQL is running.
source: the mutation failed_bootstrap_releases_lease_while_postgres_runs
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, nodes: 3, seed: 1, has_script: true, heal_at: 10000}
story:
  - {at_ms: 3300, fault: {fail_operations: {target: leader, count: 1}}}
  - {at_ms: 9900, expect: {leader: some, initialized: true}}
