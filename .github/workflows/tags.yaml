# Builds a release's artifacts, and publishes nothing. This workflow has never been run; it only passes actionlint.
name: tags
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask release --try --to artifacts
      - uses: actions/upload-artifact@v4
        with: {name: release, path: artifacts}
