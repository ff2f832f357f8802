# The checks and the quick tests. This workflow has never been run; it only passes actionlint.
name: changes
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        # The upgrade test builds an earlier release.
        with: {fetch-depth: 0}
      - uses: ./.github/actions/prepare
      - run: cargo xtask check --policies
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask test
