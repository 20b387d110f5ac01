name: CI

on:
  push:
    branches: ["**"]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.ref != 'refs/heads/main' }}

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        shard: [1/2, 2/2]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # .ci/run installs Debian's packages.
      image: python:3.14-bookworm
      # Tests create network namespaces and mounts, and their orphans need a reaper.
      options: --privileged --init --shm-size 2g
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/install
      - run: .ci/run --shard ${{ matrix.shard }}

  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-go@v6
        with:
          go-version-file: pubsub/consensus/engine/go.mod
          cache-dependency-path: pubsub/consensus/engine/go.sum
      - run: make test
        env:
          PUBSUB_EXTENSIONS: "yes"
          PUBSUB_RAFT: "yes"

  windows:
    runs-on: windows-2025
    timeout-minutes: 60
    steps:
      # The stores of earlier releases, and the transcripts, are compared byte by byte.
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: pip install . -r tests/windows/requirements.txt -c tests/constraints.txt
      - run: python -m tests.windows
