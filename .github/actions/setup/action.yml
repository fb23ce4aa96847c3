name: setup
description: Adds what `.ci/install` needs to the Rust image.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$PWD"
        apt-get update -q
        apt-get install -qy python3-pip python3-venv
        # A runner is promised 14 GB of disk, and incremental builds would take half of that.
        echo CARGO_INCREMENTAL=0 >>"$GITHUB_ENV"
    - uses: actions/setup-node@v6
      with:
        node-version: 26
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
