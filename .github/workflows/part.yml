# One part of .ci/full or .ci/bench. It is a workflow because the condition of a job cannot read its own matrix.
name: Part

on:
  workflow_call:
    inputs:
      command: {type: string, required: true}
      name: {type: string, required: true}
      rig: {type: boolean, required: true}

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  run:
    if: ${{ !inputs.rig || vars.RIG_RUNNER != '' }}
    runs-on: ${{ inputs.rig && vars.RIG_RUNNER || 'ubuntu-24.04' }}
    container:
      # Debian 12 with git and rustup. The empty name keeps the rig's parts on the host.
      image: ${{ !inputs.rig && 'rust:bookworm' || '' }}
      # Without an init process, nothing would reap the orphans of killed servers.
      options: --privileged --init
    # 137 minutes for the longest part, up to 75 CPU-minutes of builds, and the installation of the tools.
    timeout-minutes: 240
    env:
      COMMAND: ${{ inputs.command }}
      PART: ${{ inputs.name }}
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false, fetch-depth: 0}
      - name: Trust the checkout, which root does not own
        if: ${{ !inputs.rig }}
        run: git config --system --add safe.directory '*'
      - run: rustup toolchain install
      - uses: actions/setup-go@v6
        with: {go-version: "1.27", cache: false}
      - uses: mamba-org/setup-micromamba@v2
        with: {init-shell: none}
      - name: Install GCC, Python, Node.js and Java
        # The builds of setup-python need a later C library than Debian 12 has.
        run: |
          micromamba create -q -y -p "$RUNNER_TEMP/languages" --override-channels -c conda-forge \
            "python=$(<.python-version)" pip nodejs=26 openjdk=25
          echo "$RUNNER_TEMP/languages/bin" >>"$GITHUB_PATH"
          micromamba create -q -y -p "$RUNNER_TEMP/gcc" --override-channels -c conda-forge gcc=16
          # With Debian's C library, whose license texts the SBOM needs.
          printf '#!/bin/sh\nexec %q --sysroot=/ "$@"\n' "$RUNNER_TEMP/gcc/bin/x86_64-conda-linux-gnu-cc" >"$RUNNER_TEMP/languages/bin/cc"
          chmod +x "$RUNNER_TEMP/languages/bin/cc"
          echo "JAVA_HOME=$RUNNER_TEMP/languages/lib/jvm" >>"$GITHUB_ENV"
      - run: .ci/"$COMMAND" "$PART"
        timeout-minutes: 225
      - name: Pack the logs
        id: logs
        if: ${{ !cancelled() }}
        # The larger files are images and programs. An artifact's name cannot contain a slash.
        run: |
          find target/ci -type f -size -20M -print0 | tar --null --files-from - -czf "$RUNNER_TEMP/logs.tar.gz"
          echo "name=logs-${PART//[ \/]/-}" >>"$GITHUB_OUTPUT"
      - if: ${{ !cancelled() && steps.logs.outcome == 'success' }}
        uses: actions/upload-artifact@v7
        with:
          name: ${{ steps.logs.outputs.name }}
          path: ${{ runner.temp }}/logs.tar.gz
          overwrite: true
          retention-days: 14
