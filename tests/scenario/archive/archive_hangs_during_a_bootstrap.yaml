scenario: >-
  The archive hangs while the first member restores a backup. The restore continues afterwards.
source: promise P7
cluster:
  methods: [pitr]
story:
  - {at_ms: 25000, expect: {initialized: false}}
  - {at_ms: 50000, expect: {leader: some}}
environment:
  archive: {hangs_ms: [3500, 30000]}
