name: Install
description: Builds the server and installs the programs that tests call, in a Debian container
runs:
  using: composite
  steps:
    # The checkout belongs to the runner's user, and the container runs as root.
    - run: git config --system --add safe.directory '*'
      shell: bash
    - uses: actions/setup-go@v6
      with:
        go-version-file: pubsub/consensus/engine/go.mod
        cache-dependency-path: pubsub/consensus/engine/go.sum
    - uses: actions/setup-node@v6
      with:
        node-version: 26
    - run: .ci/run install
      shell: bash
      env:
        DEBIAN_FRONTEND: noninteractive
        # setup-go pins the toolchain, but the NATS tools may need a newer one.
        GOTOOLCHAIN: auto
