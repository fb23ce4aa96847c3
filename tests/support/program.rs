//! The program under test.

use std::env;
use std::process::Command;
use std::sync::LazyLock;

use super::{Ran, root};

/// Returns the program as Cargo built it, which compiles a built-in workload at its first use.
pub fn plain_node() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| {
        let path = env::var("CARGO_BIN_EXE_node").or_else(|_| env::var("CARGO_BIN_EXE_bench-node"));
        path.expect("Cargo sets `CARGO_BIN_EXE_node` to the path of the program")
    });
    &PATH
}

/// Returns the program as the packages have it, with the native code of the built-in workloads.
pub fn precompiled_node() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| {
        let mut script = Command::new(root().join("tests/support/precompile.sh"));
        script.arg(plain_node());
        let ran = Ran::of(script);
        assert_eq!(ran.code, 0, "cannot precompile the built-in workloads: {}", ran.stderr);
        ran.stdout.trim_end().to_owned()
    });
    &PATH
}
