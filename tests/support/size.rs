//! The two sizes of a long test. Tests that build no node include this file by its path.

/// Returns `full` if the variable `FULL_TESTS` is 1, as in `.ci/run full`, and otherwise `small`.
pub fn size<T>(small: T, full: T) -> T {
    match std::env::var("FULL_TESTS").unwrap_or_default().as_str() {
        "" | "0" => small,
        "1" => full,
        other => panic!("FULL_TESTS is `{other}`: set it to 1 for the full size, or unset it"),
    }
}
