//! Checks of options that an option table cannot express.

use runtime::Failure;

/// Returns whether `option` is a bare number, such as `720`, `x600` or `24k`.
pub fn is_number(option: &str) -> bool {
    let digits = option.strip_prefix(['x', 'X']).unwrap_or(option);
    digits.starts_with(|first: char| first.is_ascii_digit()) && !option.contains('=')
}

/// Returns whether one of `options` is written `name=value`.
pub fn has<'a>(options: impl IntoIterator<Item = &'a str>, name: &str) -> bool {
    options.into_iter().any(|option| option.split_once('=').is_some_and(|(key, _)| key == name))
}

/// Rejects a bare number that is not a valid `noun`, which a table would call an unknown option.
pub fn numbers<'a>(
    options: impl IntoIterator<Item = &'a str>,
    noun: &str,
    expected: &str,
    is_valid: impl Fn(&str) -> bool,
) -> Result<(), Failure> {
    match options.into_iter().find(|option| is_number(option) && !is_valid(option)) {
        Some(option) => Err(Failure::Usage(format!("invalid {noun} `{option}`; write {expected}"))),
        None => Ok(()),
    }
}

/// Rejects an option that has no effect on `format`. `limited` has the options that apply to some
/// formats only, each with these formats.
pub fn apply_to<'a>(
    options: impl IntoIterator<Item = &'a str> + Clone,
    format: &str,
    limited: &[(&str, &[&str])],
) -> Result<(), Failure> {
    for (name, formats) in limited {
        if has(options.clone(), name) && !formats.contains(&format) {
            return Err(Failure::Usage(format!(
                "`{name}` does not apply to {format}, only to {}; omit it",
                formats.join(", ")
            )));
        }
    }
    Ok(())
}

/// Adds the options of another table to the list in the message about an unknown option.
pub fn also_listing(names: &str) -> impl Fn(Failure) -> Failure {
    move |failure| match failure {
        Failure::Usage(message) if message.starts_with("unknown option") => {
            Failure::Usage(format!("{message}, {names}"))
        }
        other => other,
    }
}
