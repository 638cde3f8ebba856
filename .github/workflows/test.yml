# The lints and the default tier on Linux, and the tests that need no server on macOS and Windows.
name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  lint:
    uses: ./.github/workflows/linux.yml
    with:
      command: lint --strict
      cache: lint

  linux:
    uses: ./.github/workflows/linux.yml
    with:
      command: test --strict
      cache: test

  libraries:
    strategy:
      fail-fast: false
      matrix:
        system: [macos-15, windows-2025]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: Swatinem/rust-cache@v2
      - run: cargo xtask test libraries
