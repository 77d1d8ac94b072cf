scenario: the source's primary is down for 15 s, and no slot is left on its replica
cluster:
  config:
    synchronous_mode: false
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    member_slots_ttl: 20
    standby_cluster: {host: "far1,far2", primary_slot_name: site}
environment:
  other_site: {leader_down_ms: [20000, 35000]}
story:
  - {at_ms: 90000, expect: {well: true, copies: 3}}
