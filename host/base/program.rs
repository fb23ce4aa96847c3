//! Name by which this program was called. Node.js has a `node` too, so an installed program has
//! another name.

use std::borrow::Cow;
use std::ffi::OsStr;
use std::path::Path;
use std::sync::OnceLock;

/// Name in the sources, and in the texts of this program.
pub const NODE: &str = "node";

/// Path by which the program starts itself. Its parent shows the messages of such a process.
const ITSELF: &str = "/proc/self/exe";

static NAME: OnceLock<String> = OnceLock::new();

/// Sets the name to that of the first argument. Without this call, it is `node`.
pub fn called_as(argument: &OsStr) {
    let name = Path::new(argument).file_name().and_then(OsStr::to_str);
    if let Some(name) = name.filter(|name| argument != ITSELF && !name.is_empty()) {
        // Only the first call counts.
        let _ = NAME.set(name.to_owned());
    }
}

/// Returns the name by which this program was called.
pub fn name() -> &'static str {
    NAME.get().map_or(NODE, String::as_str)
}

/// Substitutes the name into the commands of a message or a help text, which have `node` there.
pub fn named(text: &str) -> Cow<'_, str> {
    with_name(text, name())
}

/// A command stands in backticks, on an indented line, or after a pipe.
fn with_name<'a>(text: &'a str, name: &str) -> Cow<'a, str> {
    let is_command = |at: usize| ["`", "  ", "| "].iter().any(|begin| text[..at].ends_with(begin));
    let mut rest = 0;
    let mut changed = String::new();
    for (at, _) in text.match_indices("node ").filter(|(at, _)| name != NODE && is_command(*at)) {
        changed += &text[rest..at];
        changed += name;
        rest = at + NODE.len();
    }
    if rest == 0 { text.into() } else { (changed + &text[rest..]).into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_get_the_name_of_the_program() {
        let text =
            "the node has none; see `node key show`:\n  a | node serve\n  node work  as a node";
        let named = "the node has none; see `cn key show`:\n  a | cn serve\n  cn work  as a node";
        assert_eq!(with_name(text, "cn"), named);
        assert_eq!(with_name(text, NODE), text);
        let title = "`compute-host node key v1`";
        assert_eq!(with_name(title, "cn"), title);
    }
}
