# Recipes of `just` for the commands in CONTRIBUTING.md.

_default:
    @just --list

# The steps of every CI run, `full`, or the named steps
ci *steps:
    .ci/run {{ steps }}

# The tests
test:
    cargo test

# Formatting and lints
lint:
    cargo fmt --all --check
    cargo clippy --all-targets -- -D warnings

# Benchmarks of the claims about speed
bench:
    cargo bench -p compute-benches
