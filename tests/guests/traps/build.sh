#!/bin/sh
# Builds the modules with DWARF that tests/it/job/failures.rs runs. Needs zig and rustc.
set -eu
cd "$(dirname "$0")"
zig cc --target=wasm32-freestanding -O1 -g -fdebug-compilation-dir=. -ffile-prefix-map="$PWD"=. \
    -c mean.c -o mean.o
zig wasm-ld --no-entry mean.o -o mean.wasm
rm mean.o
rustc --edition 2024 --target wasm32-unknown-unknown --crate-type cdylib -C opt-level=1 -C lto -g \
    --remap-path-prefix "$PWD"=. --remap-path-prefix "$(rustc --print sysroot)"=rust rows.rs
chmod -x mean.wasm rows.wasm
