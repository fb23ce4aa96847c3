# `.ci/run full`, with the advisories. As one job, it could exceed the limit of six hours.
name: full

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@v6
      - id: list
        run: echo "jobs=$(.ci/run --jobs)" >>"$GITHUB_OUTPUT"

  run:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        steps: ${{ fromJSON(needs.list.outputs.jobs) }}
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
      - uses: ./.github/actions/setup
      - run: FULL_TESTS=1 .ci/run ${{ matrix.steps }}
      - run: df -h .
        if: always()
