# Tests the packages of a tag such as v0.5.0, and attaches them to a draft release.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Compare the tag with the version
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: mamba-org/setup-micromamba@v2
      - run: .github/run-in-debian sh -c 'scripts/test part package && cp target/dist/* /output'
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Surus ${GITHUB_REF_NAME#v}" --notes "" "$RUNNER_TEMP"/output/*
        env:
          GH_TOKEN: ${{ github.token }}
