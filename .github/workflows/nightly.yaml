# All tests, in shards. This workflow has never been run; it only passes actionlint.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  test:
    strategy:
      fail-fast: false
      matrix: {shard: [1, 2, 3, 4, 5, 6, 7, 8]}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        # The upgrade test builds an earlier release.
        with: {fetch-depth: 0}
      - uses: ./.github/actions/prepare
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask test --skip-check --full --shard ${{ matrix.shard }}/8
