name: Prepare
description: Installs the toolchains that xtask does not install itself
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v5
      with: {go-version: "1.26", cache: false}
    - uses: mamba-org/setup-micromamba@v2
      with: {init-shell: none}
    - run: rustup toolchain install 1.95 --component clippy,rustfmt && rustup default 1.95
      shell: bash
