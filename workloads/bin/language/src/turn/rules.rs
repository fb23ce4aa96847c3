//! Builds a grammar in llguidance's Lark syntax.
//!
//! Its lexer is greedy and never backtracks. A lazy rule ends at its first match, and then wins
//! over a longer lexeme such as `TEXT`.

use serde_json::json;

use crate::marks::{is_mark, token_of};

/// Stands for the id of a call, which Mistral's models write, and for its length.
pub const CALL_ID: char = '\u{FDD0}';
pub const CALL_ID_CHARS: usize = 9;

/// Most members of an object in any order: llguidance has one bit for each.
pub const MEMBERS_MAX: usize = 64;

/// `SPACE` is short, because a small model writes whitespace up to the token limit.
const TERMINALS: &str = r"TEXT: /(?s:.+)/
BLANK: /[ \t\r\n\x0c]+/
SPACE: /[ \n]{1,4}/
";

#[derive(Default)]
pub struct Rules {
    count: usize,
    text: String,
}

/// The rule for a member of an object.
pub struct MemberRule {
    pub rule: String,
    pub is_required: bool,
}

impl Rules {
    /// Returns the name for a rule that [`Self::define`] adds later.
    pub fn reserve(&mut self) -> String {
        self.count += 1;
        format!("rule{}", self.count)
    }

    pub fn define(&mut self, name: &str, body: &str) {
        self.text += &format!("{name}: {}\n", if body.trim().is_empty() { "\"\"" } else { body });
    }

    /// Adds a rule, and returns its name.
    pub fn add(&mut self, body: &str) -> String {
        let name = self.reserve();
        self.define(&name, body);
        name
    }

    pub fn any(&mut self, options: &[String]) -> String {
        let options = options.iter().map(|it| if it.is_empty() { "\"\"" } else { it.as_str() });
        self.add(&Vec::from_iter(options).join(" | "))
    }

    pub fn lazy(&mut self, terminals: &str) -> String {
        let name = self.reserve();
        self.define(&format!("{name}[lazy]"), terminals);
        name
    }

    /// Returns the expression for any text up to the first `marker`, and that marker.
    pub fn text_until(&mut self, marker: &str) -> String {
        self.until("TEXT?", marker)
    }

    /// Returns the expression for the terminal `before`, and the first `marker` after it.
    pub fn until(&mut self, before: &str, marker: &str) -> String {
        let (text, rest) = marker.split_at(marker.find(is_mark).unwrap_or(marker.len()));
        match text {
            "" => format!("{before} {}", literal(rest)),
            _ => format!("{} {}", self.lazy(&format!("{before} {}", json!(text))), literal(rest)),
        }
    }

    /// Returns the rule for at most [`MEMBERS_MAX`] members in any order, each at most once. A
    /// fixed order would mask a member that the model writes late.
    pub fn members(&mut self, mut members: Vec<MemberRule>, separator: &str) -> String {
        if members.is_empty() {
            return self.add("");
        }
        members.sort_by_key(|member| !member.is_required);
        let required = members.iter().filter(|member| member.is_required).count();
        let more = self.reserve();
        let separator = literal(separator);
        let (mut first, mut further) = match required {
            0 => (vec![String::new()], vec!["\"\"".to_string()]),
            _ => (vec![], vec![format!("\"\" %if is_ones([0:{required}])")]),
        };
        for (bit, MemberRule { rule, .. }) in members.iter().enumerate() {
            first.push(format!("{rule} {more}::{:#x}", 1u64 << bit));
            further.push(format!("{separator} {rule} {more}::set_bit({bit}) %if bit_clear({bit})"));
        }
        self.define(&format!("{more}::_ "), &further.join("\n | "));
        self.any(&first)
    }

    pub fn finish(self, start: &str) -> String {
        format!("start: {start}\n{}{TERMINALS}", self.text)
    }
}

/// Returns the expression for a marked text.
pub fn literal(text: &str) -> String {
    let is_special = |character| is_mark(character) || character == CALL_ID;
    let mut parts = vec![];
    for part in text.split_inclusive(is_special) {
        let plain = part.trim_end_matches(is_special);
        parts.extend((!plain.is_empty()).then(|| json!(plain).to_string()));
        parts.extend(part[plain.len()..].chars().map(|special| match token_of(special) {
            Some(token) => format!("<[{token}]>"),
            None => format!("/[a-zA-Z0-9]{{{CALL_ID_CHARS}}}/"),
        }));
    }
    parts.join(" ")
}
