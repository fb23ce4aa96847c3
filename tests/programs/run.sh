#!/usr/bin/env bash
# Compares programs in the node and in the wasmtime CLI. PROGRAMS is a folder for the downloads.
#   tests/programs/run.sh NODE PROGRAMS [--full]
#   tests/programs/run.sh NODE PROGRAMS measure [--runs N]
#   tests/programs/run.sh NODE PROGRAMS calls [--lists N]
#   tests/programs/run.sh NODE PROGRAMS throws [--modules N]
#   tests/programs/run.sh NODE PROGRAMS atomics [--modules N]
#   tests/programs/run.sh NODE PROGRAMS built
#   tests/programs/run.sh NODE PROGRAMS tools
set -euo pipefail
node=$1 programs=$2 script=compare
shift 2
case "${1:-}" in
    measure | calls | throws | atomics | built | tools)
        script=$1
        shift
        ;;
esac
here=$(cd "$(dirname "$0")" && pwd)

"$node" --version
"$here/fetch.sh" "$programs"
exec python3 "$here/$script.py" "$node" "$programs" "$programs/wasmtime/wasmtime_cli/wasmtime" "$@"
