# The default tier on Linux, and the tests that need no server on macOS and Windows.
name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      options:
        description: More options for `cargo xtask test` on Linux
        type: string
        required: true

permissions:
  contents: read

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # xtask downloads the servers on Debian 12. The partition tests create network namespaces.
    container:
      image: rust:1.95.0-bookworm
      options: --privileged --init --shm-size 6g
    steps:
      - uses: actions/checkout@v5
        with:
          # The compatibility tests build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install the tools that xtask does not download
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends default-jdk-headless maven python3-venv
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: cargo xtask test --strict ${{ inputs.options }}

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
      - run: cargo xtask test libraries
