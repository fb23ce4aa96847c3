#!/usr/bin/env bash
# Fails if `cargo build`, or the tests of one package, build a crate with other features than
# `cargo test` does.
set -euo pipefail
cd "$(dirname "$0")/.."

crates() {
    cargo tree --locked --prefix none --format '{p} [{f}]' "$@" | sed 's/ (\*)$//' | sort -u
}

shared=$(crates)
status=0
for option in --edges=no-dev $(printf -- '--manifest-path=%s\n' host/*/Cargo.toml); do
    built=$(crates "$option")
    while read -r name version features; do
        echo "$option: $name has $features; add to workspace-hack/Cargo.toml:"
        grep "^$name $version " <<<"$shared"
        status=1
    done < <(comm -13 <(echo "$shared") <(echo "$built"))
done
exit "$status"
