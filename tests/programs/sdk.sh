#!/usr/bin/env bash
# Builds a WASI program that uses the Rust SDK, and compares its digest of a file with that of the
# workload `transcode`. Usage: tests/programs/sdk.sh NODE
set -euo pipefail
node=$(realpath "$1")
cd "$(dirname "$0")/../../guest-workloads"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export NODE_DATA_DIR=$work/data

"$node" compute run --workload transcode README.md >"$work/expected"
cargo build --locked --release --target wasm32-wasip1 --package digest-wasi
program=${CARGO_TARGET_DIR:-target}/wasm32-wasip1/release/digest-wasi.wasm
"$node" compute run --module "$program" --arg README.md --out "$work" README.md
diff "$work/expected" "$work/README.md.output"
