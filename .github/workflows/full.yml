# Every part of .ci/full and .ci/bench, each in a job of its own. See docs/development/releasing.md.
name: Full

on:
  schedule:
    - cron: "23 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: full-${{ github.ref }}

defaults:
  run:
    shell: bash

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - id: list
        run: |
          parts=$(for command in full bench; do ".ci/$command" --list | sed "s/^/$command\t/"; done |
            jq -Rnc '[inputs | split("\t") | {command: .[0], name: .[1], rig: (.[2] == "rig")}]')
          echo "parts=$parts" >>"$GITHUB_OUTPUT"
      - if: vars.RIG_RUNNER == ''
        run: echo "::warning::The parts that need tests/rig are skipped. Set the variable RIG_RUNNER to a runner's label."

  part:
    name: ${{ matrix.name }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        include: ${{ fromJSON(needs.list.outputs.parts) }}
    uses: ./.github/workflows/part.yml
    with:
      command: ${{ matrix.command }}
      name: ${{ matrix.name }}
      rig: ${{ matrix.rig }}
