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

# The time limits allow for 2 CPUs and an empty cache. A long step has a limit below its job's,
# which leaves time to save the cache.
jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - run: rustup toolchain install && rustup component add clippy rustfmt
      - uses: Swatinem/rust-cache@v2
        with: {cache-on-failure: true}
      - run: mkdir -p target # or the scripts would build outside that cache
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/setup-python@v6 # reads .python-version
      - uses: actions/setup-go@v6
        with: {go-version: "1.27", cache: false}
      - run: .ci/run format clippy
        timeout-minutes: 45

  test:
    strategy:
      fail-fast: false
      matrix:
        # Nothing else runs the tests on arm64.
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - run: rustup toolchain install
      - uses: Swatinem/rust-cache@v2
        with: {cache-on-failure: true}
      - run: mkdir -p target # or the scripts would build outside that cache
      - run: .ci/run tests
        timeout-minutes: 75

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
    timeout-minutes: 60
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
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - run: rustup toolchain install
      - uses: Swatinem/rust-cache@v2
        with: {cache-on-failure: true}
      - run: mkdir -p target # or the scripts would build outside that cache
      - uses: actions/setup-python@v6 # reads .python-version
      - uses: azure/setup-helm@v4
        with: {version: v3.19.0}
      - run: sudo apt-get update -qq && sudo apt-get install -y -qq redis-tools
      - uses: actions/download-artifact@v8
        with:
          pattern: ci-image-*
          merge-multiple: true
          path: ${{ runner.temp }}/images
      - uses: ./.github/actions/kind
      - name: Let the tests reach pods and Services from the host
        # kindnet enforces NetworkPolicies, which keep the host from the control port and from a
        # gateway with `clients`. Pods need only its CNI configuration and its routes, which outlast it.
        run: |
          kubectl delete daemonset kindnet --namespace kube-system --cascade=foreground --timeout=120s
          routes=$(kubectl get nodes --output json | jq -r '.items[] |
            "\(.metadata.name) \(.spec.podCIDR) \(.status.addresses[] | select(.type == "InternalIP").address)"')
          while read -r owner pods address; do
            sudo ip route replace "$pods" via "$address"
            # kube-proxy on any Kubernetes node translates a Service's address.
            [ "$owner" != holdfast-control-plane ] || sudo ip route replace 10.96.0.0/16 via "$address"
            # kindnet may not have seen the last node yet.
            for other in $(kind get nodes --name holdfast); do
              [ "$other" = "$owner" ] || docker exec "$other" ip route replace "$pods" via "$address"
            done
          done <<<"$routes"
      - run: for image in "$RUNNER_TEMP"/images/*.tar; do kind load image-archive --name holdfast "$image"; done
      - run: .ci/run other-cluster
        timeout-minutes: 120
      - if: failure()
        run: |
          kubectl get redisclusters,pods --all-namespaces --output wide
          kubectl logs --namespace holdfast-system --selector app.kubernetes.io/component=operator --tail 500
