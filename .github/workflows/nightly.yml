# The full tier, torture, the fuzzer, old and new clients, and a check for dependencies with known vulnerabilities.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  lint:
    uses: ./.github/workflows/linux.yml
    with:
      command: lint --strict --full
      cache: lint-full

  full:
    uses: ./.github/workflows/linux.yml
    with:
      command: test --strict --full
      cache: full

  torture:
    strategy:
      fail-fast: false
      matrix:
        store: [sqlite, redis, quorum, sentinel, cluster, zookeeper, etcd, postgres, mysql, kubernetes, mongodb]
    uses: ./.github/workflows/linux.yml
    with:
      command: torture --store ${{ matrix.store }} --for 20m --at-once 1
      cache: torture

  fuzz:
    uses: ./.github/workflows/linux.yml
    with:
      command: prove fuzz --seconds 300
      cache: fuzz

  old-and-new:
    uses: ./.github/workflows/linux.yml
    with:
      command: extended old-and-new
      cache: test

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: Swatinem/rust-cache@v2
      - run: cargo xtask lint advisories
