scenario: another client uses the slot, and the cluster is created without it
cluster:
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    member_slots_ttl: 20
    standby_cluster: {host: "far1,far2", primary_slot_name: site}
environment:
  other_site: {slot_taken_ms: [0, 50000]}
story:
  - {at_ms: 30000, expect: {initialized: true, copies: 3}}
  - {at_ms: 90000, expect: {well: true, copies: 3}}
