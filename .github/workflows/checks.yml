name: checks

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: checks-${{ github.ref }}
  cancel-in-progress: true

jobs:
  checks:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      # The tests create namespaces and mounts, and kill process trees.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          # With the history, CI omits what is unchanged since the last release.
          fetch-depth: 0
      - uses: ./.github/actions/setup
      - run: .ci/run
      - run: df -h .
        if: always()
