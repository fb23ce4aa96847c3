#!/bin/sh
# Adds the native code of the built-in modules to a program, so that its first run compiles nothing:
#
#     packaging/add_code.sh target/dist/compute-node compute-node
#
# EMULATOR and OBJCOPY name the tools for a program of another kind of machine. CODE_DIR names
# a directory that keeps the code, so that the next call compiles only the modules that changed.
set -eu
program=$(realpath "$1")
result=$2
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
code=${CODE_DIR:-$scratch}
${EMULATOR:-} "$program" compile-included "$code"
set --
for section in "$code"/.code.*; do
    set -- "$@" --add-section "$(basename "$section")=$section"
done
"${OBJCOPY:-objcopy}" "$@" "$program" "$result"
