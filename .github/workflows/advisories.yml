# Checks the dependencies against RustSec's advisories, and the rest of deny.toml.
name: Advisories

on:
  # An advisory can appear without any commit.
  schedule:
    - cron: "41 4 * * *"
  push:
    branches: [main]
    paths: [Cargo.lock, deny.toml]
  pull_request:
    paths: [Cargo.lock, deny.toml]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  deny:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - run: rustup toolchain install
      - uses: mamba-org/setup-micromamba@v2
      - run: micromamba create -q -y -p "$RUNNER_TEMP/deny" --override-channels -c conda-forge cargo-deny
      - run: |
          "$RUNNER_TEMP/deny/bin/cargo-deny" --locked --workspace check advisories bans licenses sources
