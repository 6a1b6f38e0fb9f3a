# The checks that need no tests/rig. See docs/development/releasing.md.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

env:
  CARGO_INCREMENTAL: "0"

jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - run: rustup toolchain install && rustup component add clippy rustfmt
      - uses: Swatinem/rust-cache@v2
      - run: mkdir -p target # or the scripts would build outside that cache
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run format clippy
      - run: .ci/package

  test:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - run: rustup toolchain install
      - uses: Swatinem/rust-cache@v2
      - run: mkdir -p target # or the scripts would build outside that cache
      - run: .ci/run tests

  docs:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/docs

  images:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      matrix:
        include:
          - {image: operator, dockerfile: Dockerfile}
          - {image: node, dockerfile: node-image/Dockerfile}
    env:
      IMAGE: ${{ matrix.image }}
      DOCKERFILE: ${{ matrix.dockerfile }}
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - name: Build from source
        # The update tests need a second tag.
        run: |
          docker build -f "$DOCKERFILE" -t "holdfast/$IMAGE:ci" -t "holdfast/$IMAGE:other" .
          docker run --rm "holdfast/$IMAGE:ci" --version
          docker save -o "$IMAGE.tar" "holdfast/$IMAGE:ci" "holdfast/$IMAGE:other"
      - uses: actions/upload-artifact@v7
        with:
          name: ci-image-${{ matrix.image }}
          path: ${{ matrix.image }}.tar
          retention-days: 1

  end-to-end:
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - run: rustup toolchain install
      - uses: Swatinem/rust-cache@v2
      - run: mkdir -p target # or the scripts would build outside that cache
      - uses: azure/setup-helm@v4
        with: {version: v3.19.0}
      - run: sudo apt-get update -qq && sudo apt-get install -y -qq redis-tools
      - uses: actions/download-artifact@v8
        with:
          pattern: ci-image-*
          merge-multiple: true
          path: ${{ runner.temp }}/images
      - uses: ./.github/actions/kind
      - run: for image in "$RUNNER_TEMP"/images/*.tar; do kind load image-archive --name holdfast "$image"; done
      - run: .ci/run other-cluster
      - if: failure()
        run: |
          kubectl get redisclusters,pods --all-namespaces --output wide
          kubectl logs --namespace holdfast-system --selector app.kubernetes.io/component=operator --tail 500
