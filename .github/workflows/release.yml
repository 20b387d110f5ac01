name: Release

on:
  push:
    tags: ["v*"]
  # A manual run builds and checks everything, but publishes nothing.
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  wheels:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        if: github.event_name == 'push'
        run: grep -Fx "VERSION = \"${GITHUB_REF_NAME#v}\"" pubsub/_release.py
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      # On Linux, the build runs in a container, which installs its own Go.
      - uses: actions/setup-go@v6
        if: runner.os == 'macOS'
        with:
          go-version-file: pubsub/consensus/engine/go.mod
          cache: false
      - run: pip install cibuildwheel==4.4.0
      - run: cibuildwheel --output-dir dist
      - uses: actions/upload-artifact@v7
        with:
          name: wheel-${{ matrix.runner }}
          path: dist/*.whl
          if-no-files-found: error

  image:
    needs: wheels
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: docker build --tag pubsub --file examples/deploy/Dockerfile .
      - name: Check that the image serves JetStream from /data
        run: |
          docker run --detach --name pubsub --publish 127.0.0.1:8222:8222 pubsub \
            --router native --jetstream --store_dir /data --http_port 8222
          trap 'docker logs pubsub' EXIT
          curl --fail --retry 30 --retry-delay 1 --retry-all-errors http://127.0.0.1:8222/healthz
      - name: Push the image
        if: github.event_name == 'push'
        env:
          ARCHITECTURE: ${{ matrix.architecture }}
          TOKEN: ${{ github.token }}
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}-$ARCHITECTURE"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker tag pubsub "$image"
          docker push "$image"

  manifest:
    needs: image
    if: github.event_name == 'push'
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      packages: write
    steps:
      - name: Publish both architectures under one tag
        env:
          TOKEN: ${{ github.token }}
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"

  draft:
    needs: manifest
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: wheel-*
          merge-multiple: true
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release create "$GITHUB_REF_NAME" ./*.whl --draft --verify-tag \
            --notes "Upgrade steps and changes: $GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/NEWS.rst"
