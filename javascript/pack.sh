#!/bin/sh
# Packs the package for npm into the folder $1.
set -eu
folder=$(mkdir -p "$1" && cd "$1" && pwd)
cd "$(dirname "$0")"
cp dist/verify.wasm verify.wasm
npm pack --pack-destination "$folder"
