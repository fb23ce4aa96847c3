#!/usr/bin/env bash
# Prints the path of a copy of a program that has the native code of the built-in workloads. All
# tests and scripts share the copy, and the cache `code/verifier` next to it.
# Usage: tests/support/precompile.sh target/debug/node
set -euo pipefail
program=$(realpath "$1")
folder=$program-precompiled
cd "$(dirname "$0")/../.."

# The program knows whether code fits a module and the meter's version, but not whether these
# sources have changed.
compiler_digest() {
    {
        grep -A1 -E '^name = "(wasm|cranelift|regalloc)' Cargo.lock
        find host/{primitives,meter,lower,link,world} host/sandbox/{engine.rs,reference.rs,compiler*} -type f -print0 \
            | LC_ALL=C sort -z | xargs -0 sha256sum
    } | sha256sum | cut -c1-16
}

mkdir -p "$folder"
exec 9>"$folder/lock"
flock 9
if [ "$program" -nt "$folder/node" ] || [ "$program" -ot "$folder/node" ]; then
    stamp=$folder/code/sources-$(compiler_digest)
    if [ ! -e "$stamp" ]; then
        rm -rf "$folder/code"
        install -d -m 700 "$folder/code/verifier"
        touch "$stamp"
    fi
    CODE_DIR=$folder/code packaging/add_code.sh "$program" "$folder/node.new"
    touch --reference "$program" "$folder/node.new"
    mv "$folder/node.new" "$folder/node"
fi
echo "$folder/node"
