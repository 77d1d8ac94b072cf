# Runs CI and the README's test commands on each push, and the audit and the full tier each night.
name: Test

on:
  push:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
      - run: .github/run-in-debian .ci/run

  unprivileged:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - run: cargo test --locked
      - run: scripts/test

  audit:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: scripts/audit

  part:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        part:
          - lint
          - core
          - pg13
          - pg14
          - pg15
          - pg16
          - pg17
          - pg18
          - pg19
          - exhaustive-sim
          - exhaustive-disk
          - exhaustive-archive
          - exhaustive-crash
          - differential
          - busy
          - large
          - trouble
          - seeds
          - upgrade-0.2.0
          - upgrade-0.10.0
          - patroni
          - package
          - backup
          - kubernetes
          - helm
          - xfs
          - btrfs
          - watchdog
          - soak
          - soak-sites
          - mutations
          - builds
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
      - run: SURUS_ROUND=$(($(date +%s) / 86400)) .github/run-in-debian scripts/test part "$PART"
        env:
          PART: ${{ matrix.part }}
          # The runner's kernel may be too old to shut a btrfs file system down.
          SURUS_WITHOUT: btrfs-shutdown
