# The stages that `make test-release` adds to CI, all tests on the newest Python, and an hour of `make soak`.
name: Release tier

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  stage:
    name: ${{ matrix.stage }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { python: "3.14", stage: tox-manifests }
          - { python: "3.14", stage: macos }
          - { python: "3.14", stage: packaging }
          - { python: "3.15", stage: tox-py315-native }
          - { python: "3.15", stage: tox-py315-pure }
          - { python: "3.14", stage: tox-lowest }
          - { python: "3.15", stage: smoke }
          - { python: "3.14", stage: tox-hostile }
          - { python: "3.14", stage: ordinary }
          - { python: "3.14", stage: ordinary-disk }
          - { python: "3.14", stage: ordinary-cpu }
          - { python: "3.14", stage: old }
          - { python: "3.14", stage: limits }
          - { python: "3.14", stage: tox-sanitize }
          - { python: "3.14", stage: arm64 }
          - { python: "3.14", stage: wine }
          - { python: "3.14", stage: tox-commands }
          - { python: "3.14", stage: image }
          - { python: "3.15", stage: newest }
          - { python: "3.14", stage: soak }
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      # As in ci.yml.
      image: python:${{ matrix.python }}-bookworm
      # Only the host's root cgroup can give the cpu controller to the cgroups of ordinary-cpu.
      options: --privileged --init --shm-size 2g ${{ matrix.stage == 'ordinary-cpu' && '--cgroupns host' || '' }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/install
      - if: contains(fromJSON('["packaging", "arm64", "wine", "image"]'), matrix.stage)
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run ${{ matrix.stage }}
