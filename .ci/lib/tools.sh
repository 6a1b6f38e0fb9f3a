# shellcheck shell=bash
# Installs what CI needs beyond Rust, on Debian 12 as root. What is already there is kept.

# PROGRAM:PACKAGE
DEBIAN_TOOLS=(redis-server:redis-server redis-cli:redis-tools buildah:buildah tclsh:tcl mvn:maven
  strace:strace pgrep:procps cc:build-essential openssl:openssl shellcheck:shellcheck ip:iproute2
  nft:nftables age-keygen:age)
TOOLS=$CACHE/tools
PYTHON_VERSION=$(<.python-version)
VENV=$TOOLS/venv-$PYTHON_VERSION
LINTERS=$TOOLS/linters-$PYTHON_VERSION
export HOLDFAST_PYTHON=$VENV/bin/python HOLDFAST_CHECKOV=$VENV/bin/checkov
PATH=$PATH:$TOOLS/conda/bin:$TOOLS/prometheus/usr/bin
PATH=${KUBE_CACHE:-$HOME/.cache/holdfast-kubernetes}/bin:$PATH

# These two need no root, and also work on Ubuntu.
make_linters() {
  command -v actionlint ||
    micromamba create -q -y -p "$TOOLS/conda" --override-channels -c conda-forge actionlint
  [ -x "$LINTERS/bin/python" ] || "python$PYTHON_VERSION" -m venv "$LINTERS"
  "$LINTERS/bin/python" -m pip install -q --upgrade ruff mypy
}

make_clients() {
  if ! command -v promtool; then
    # Unpacked, not installed: the package would start a service.
    mkdir -p "$TOOLS/prometheus"
    (cd "$TOOLS/prometheus" && apt-get download -qq prometheus && dpkg-deb -x prometheus_*.deb .)
  fi
  [ -x "$HOLDFAST_PYTHON" ] || "python$PYTHON_VERSION" -m venv "$VENV"
  "$HOLDFAST_PYTHON" -m pip install -q redis==8.2.1 checkov==3.4.20 pyyaml
}

make_tools() {
  local tool missing=()
  # Debian 12's compilers and interpreters are too old, and it has no micromamba.
  for tool in "python$PYTHON_VERSION" go node npm javac micromamba; do
    command -v "$tool" >/dev/null || {
      echo "$tool is not on PATH: install the toolchains in docs/development/testing.md, then run again."
      return 1
    }
  done
  for tool in "${DEBIAN_TOOLS[@]}"; do
    command -v "${tool%%:*}" >/dev/null || missing+=("${tool##*:}")
  done
  if [ ${#missing[@]} -gt 0 ] || ! command -v promtool; then
    apt-get update -qq || true
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "${missing[@]}"
  fi
  need linters clients
  # These use apt too, which cannot run twice at once, so they are not left to the background.
  tests/rig/build pause helm helm4
  for tool in redis-{source,6.2.6,7.2.11,7.4.7,8.6.2,8.8.0} redis7 valkey-{source,9.1.0} valkey{8,9} seaweedfs tcl; do
    tests/compat/suites/fetch "$tool"
  done
}

step_tools() {
  need tools
  cargo fetch --locked
}
