//! The command line of the benches that have their own `main`.

/// Options such as those of `cargo bench -- --test idle`.
pub struct Options {
    /// Whether the bench only shows that it works, at a small size.
    pub is_test: bool,
    names: Vec<String>,
}

impl Options {
    /// Exits if an option is unknown.
    pub fn parse() -> Self {
        let (flags, names): (Vec<_>, Vec<_>) =
            std::env::args().skip(1).partition(|argument| argument.starts_with('-'));
        if let Some(flag) = flags.iter().find(|flag| !matches!(&flag[..], "--bench" | "--test")) {
            eprintln!("unknown option `{flag}`; pass `--test`, or names of measurements");
            std::process::exit(2);
        }
        let has = |wanted: &str| flags.iter().any(|flag| flag == wanted);
        // `cargo bench` passes `--bench`; `cargo test` does not.
        Self { is_test: has("--test") || !has("--bench"), names }
    }

    /// Returns whether a measurement is wanted. An argument may be a part of its name.
    pub fn selects(&self, name: &str) -> bool {
        self.names.is_empty() || self.names.iter().any(|part| name.contains(part))
    }
}
