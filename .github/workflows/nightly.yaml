# The long tests, as many as fit into a job. This workflow has never been run; it only passes actionlint.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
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
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask test --rotation 200
