name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27" # not that of go.mod, which lacks the security fixes
          check-latest: true
          cache: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: make release RELEASE_TAG="$GITHUB_REF_NAME"
      - run: make wheel && cd dist && sha256sum rlstore-*.whl >>SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md." dist/*
        env:
          GH_TOKEN: ${{ github.token }}
