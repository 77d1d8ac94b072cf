# Tests the packages of a tag such as v0.6.0, and attaches them, the image and the Helm chart to a draft release.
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
      - name: Build the image and package the chart
        run: |
          version=${GITHUB_REF_NAME#v}
          sudo chown -R "$USER" "$RUNNER_TEMP/output"
          cp "$RUNNER_TEMP"/output/*.deb docs/recipes/container
          docker build --tag "surus:$version" docs/recipes/container
          docker run --rm "surus:$version" --version
          helm package packaging/helm --destination "$RUNNER_TEMP/output"
          cd "$RUNNER_TEMP/output"
          docker save --output "surus-$version-image.tar" "surus:$version"
          gzip "surus-$version-image.tar"
          sha256sum "surus-$version-image.tar.gz" "surus-$version.tgz" >>SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Surus ${GITHUB_REF_NAME#v}" --notes "" "$RUNNER_TEMP"/output/*
        env:
          GH_TOKEN: ${{ github.token }}
