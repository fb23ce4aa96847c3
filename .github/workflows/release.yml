# Makes a draft release of a tag that passes all checks. A maintainer publishes it.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  full:
    uses: ./.github/workflows/full.yml

  build:
    strategy:
      matrix:
        part: [x86_64, aarch64, book]
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v6
      - uses: ./.github/actions/setup
      - run: .ci/release "$GITHUB_REF_NAME" ${{ matrix.part }}
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.part }}
          path: target/packages
          if-no-files-found: error

  draft:
    needs: [full, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v8
        with:
          path: target/packages
          merge-multiple: true
      - run: .ci/release "$GITHUB_REF_NAME" checksums
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." target/packages/*
        env:
          GH_TOKEN: ${{ github.token }}
