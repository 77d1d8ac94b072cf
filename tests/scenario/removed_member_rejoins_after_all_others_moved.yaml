scenario: Two members move to new addresses. The third is removed, and joins again at their current addresses.
source: surus sim --seed 8110000045 --faults remove_alive,move_node,kill_daemon,freeze,power_cut,kill_postgres,isolate,switchover
cluster:
  heal_at: 45000
story:
  - {at_ms: 10000, expect: {leader: n0}}
  - {at_ms: 10000, fault: {move_node: {target: n0}}}
  - {at_ms: 20000, fault: {move_node: {target: n1}}}
  - {at_ms: 30000, fault: {remove_alive: {target: n2, ms: 1000}}}
  - {at_ms: 60000, expect: {well: true, voters: 3}}
