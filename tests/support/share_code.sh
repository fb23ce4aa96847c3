#!/bin/sh
# Lets `verify` in a new data directory use the code cache of a program from `precompile.sh`. The
# cache holds no results. Usage: tests/support/share_code.sh PROGRAM DATA_DIR
set -eu
shared=$(dirname "$1")/code/verifier
[ -d "$shared" ] && [ "${FULL_TESTS:-}" != 1 ] || exit 0
umask 077
mkdir -p "$2/state" "$2/cache"
printf %32s tests >"$2/state/cache.key"
ln -s "$shared" "$2/cache/verifier"
