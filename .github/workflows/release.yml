name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  wheels:
    strategy:
      matrix:
        python: ["3.10", "3.11", "3.12", "3.13", "3.14"]
    # A wheel needs the glibc of the system that has built it, so this is the oldest runner.
    runs-on: ubuntu-22.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        run: grep -Fx "VERSION = \"${GITHUB_REF_NAME#v}\"" pubsub/_release.py
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - uses: actions/setup-go@v6
        with:
          go-version-file: pubsub/consensus/engine/go.mod
          cache: false
      - run: make dist
      - uses: actions/upload-artifact@v4
        with:
          name: wheel-${{ matrix.python }}
          path: dist/*.whl
          if-no-files-found: error

  image:
    needs: wheels
    runs-on: ubuntu-24.04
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
        env:
          TOKEN: ${{ github.token }}
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker tag pubsub "$image"
          docker push "$image"

  draft:
    needs: image
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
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
