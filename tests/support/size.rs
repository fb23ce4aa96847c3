//! The two sizes of a long test. Tests that build no node include this file by its path.

/// Returns `full` if the variable `FULL_TESTS` is 1, as in `.ci/run full`, and otherwise `small`.
pub fn size<T>(small: T, full: T) -> T {
    if std::env::var_os("FULL_TESTS").is_some_and(|value| value == "1") { full } else { small }
}
