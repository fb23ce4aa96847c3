//! The option parser. A workload lists its options in a constant table:
//!
//! ```text
//! const OPTIONS: Options<Output> = Options(&[
//!     Opt::bare("a size", "such as 800x600", |it, text| set(&mut it.size, size(text)?)),
//!     Opt::value("quality", "0 to 100", |it, text| set(&mut it.quality, decimal(text, ..=100)?)),
//!     Opt::<Output>::value("colors", "rgb or gray", |it, text| ...).aliases(&["colours"]),
//!     Opt::flag("softmax", |it| it.softmax = true),
//! ]);
//! ```

use crate::failure::Failure;

/// The options that configure a `T`.
pub struct Options<T: 'static>(pub &'static [Opt<T>]);

/// One row of [`Options`].
pub struct Opt<T> {
    name: &'static str,
    aliases: &'static [&'static str],
    /// Describes the valid values in error messages.
    expected: &'static str,
    kind: Kind<T>,
}

/// Parses a value and stores it. Returns `None`, and stores nothing, if the value is invalid.
pub type Setter<T> = fn(&mut T, &str) -> Option<()>;

enum Kind<T> {
    Value(Setter<T>),
    Flag(fn(&mut T)),
    Bare(Setter<T>),
}

/// Stores a value as the last step of a [`Setter`].
pub fn set<V>(field: &mut V, value: V) -> Option<()> {
    *field = value;
    Some(())
}

impl<T> Opt<T> {
    /// An option that is written `name=value`.
    pub const fn value(name: &'static str, expected: &'static str, set: Setter<T>) -> Self {
        Self { name, aliases: &[], expected, kind: Kind::Value(set) }
    }

    /// An option that is written `name` or `name=`.
    pub const fn flag(name: &'static str, set: fn(&mut T)) -> Self {
        Self { name, aliases: &[], expected: "no value", kind: Kind::Flag(set) }
    }

    /// An option that is written as a value alone, such as `800x600`. Only messages use `name`.
    pub const fn bare(name: &'static str, expected: &'static str, set: Setter<T>) -> Self {
        Self { name, aliases: &[], expected, kind: Kind::Bare(set) }
    }

    /// Adds names that are accepted, but not listed in messages.
    pub const fn aliases(self, aliases: &'static [&'static str]) -> Self {
        Self { aliases, ..self }
    }

    fn summary(&self) -> String {
        match self.kind {
            Kind::Value(_) => format!("{}=", self.name),
            Kind::Flag(_) => self.name.to_string(),
            Kind::Bare(_) => format!("{} ({})", self.name, self.expected),
        }
    }
}

impl<T> Options<T> {
    /// Applies options in order. A repeated option is applied again.
    pub fn apply(
        &self,
        target: &mut T,
        options: impl IntoIterator<Item: AsRef<str>>,
    ) -> Result<(), Failure> {
        options.into_iter().try_for_each(|option| self.apply_one(target, option.as_ref()).map(drop))
    }

    /// Applies options in order, and rejects a repeated option.
    pub fn apply_distinct(
        &self,
        target: &mut T,
        options: impl IntoIterator<Item: AsRef<str>>,
    ) -> Result<(), Failure> {
        let mut seen = vec![];
        for option in options {
            let name = self.apply_one(target, option.as_ref())?;
            if seen.contains(&name) {
                return Err(Failure::Usage(format!("{name} is given twice; give it once")));
            }
            seen.push(name);
        }
        Ok(())
    }

    /// Returns whether `option` starts with the name or an alias of a value option or a flag.
    pub fn contains(&self, option: &str) -> bool {
        self.find(split(option).0).is_some()
    }

    /// Returns the name of the option that was applied.
    fn apply_one(&self, target: &mut T, option: &str) -> Result<&'static str, Failure> {
        let (key, value) = split(option);
        let Some(row) = self.find(key) else {
            let accepts = |row: &&Opt<T>| match row.kind {
                Kind::Bare(set) => value.is_none() && set(target, key).is_some(),
                _ => false,
            };
            return self.0.iter().find(accepts).map(|row| row.name).ok_or_else(|| {
                let all = self.0.iter().map(Opt::summary).collect::<Vec<_>>().join(", ");
                Failure::Usage(format!("unknown option `{option}`; the options are {all}"))
            });
        };
        let applied = match (&row.kind, value) {
            (Kind::Value(set), Some(value)) => set(target, value),
            (Kind::Flag(set), None | Some("")) => {
                set(target);
                Some(())
            }
            _ => None,
        };
        applied.map(|()| row.name).ok_or_else(|| {
            Failure::Usage(format!("invalid option `{option}`; {key} takes {}", row.expected))
        })
    }

    fn find(&self, key: &str) -> Option<&Opt<T>> {
        let mut named = self.0.iter().filter(|row| !matches!(row.kind, Kind::Bare(_)));
        named.find(|row| row.name == key || row.aliases.contains(&key))
    }
}

/// Splits `key=value`, and trims both.
fn split(option: &str) -> (&str, Option<&str>) {
    match option.split_once('=') {
        Some((key, value)) => (key.trim(), Some(value.trim())),
        None => (option.trim(), None),
    }
}
