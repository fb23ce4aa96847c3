//! Number formats for people.

use std::time::Duration;

use indicatif::{HumanBytes, HumanCount, HumanDuration};
use maud::{Html, html};

use crate::base::text::printable;
use crate::base::time::timestamp;

/// Longest name in a table. A longer name is truncated, and is complete in its `title` and on the
/// linked page.
const SHORT_CHARS: usize = 16;

/// Ages change in steps of this length, so that the text does not change with each refresh.
const AGE_STEP_MS: u64 = 10_000;

/// `1,234,567`
pub fn count(number: u64) -> String {
    HumanCount(number).to_string()
}

/// `1 slice`, `2 slices`
pub fn counted(number: u64, noun: &str) -> String {
    format!("{} {noun}{}", count(number), if number == 1 { "" } else { "s" })
}

/// `1.50 KiB`
pub fn bytes(bytes: u64) -> String {
    HumanBytes(bytes).to_string()
}

/// `12.3ms`
pub fn duration_us(us: u64) -> String {
    format!("{:.1?}", Duration::from_micros(us))
}

/// `3 hours`
pub fn span(duration: Duration) -> String {
    HumanDuration(duration).to_string()
}

/// Formats how long ago something was. The exact time is in the `title`.
pub fn ago(then_ms: u64, now_ms: u64) -> Html {
    let text = match now_ms.saturating_sub(then_ms) / AGE_STEP_MS {
        0 => "just now".to_owned(),
        steps => format!("{} ago", span(Duration::from_millis(steps * AGE_STEP_MS))),
    };
    let exact = timestamp(then_ms);
    html! { time datetime=(exact) title=(exact) { (text) } }
}

/// Formats a digest or an id, truncated if it is long.
pub fn short(text: &str) -> Html {
    let text = printable(text);
    match text.char_indices().nth(SHORT_CHARS) {
        Some((end, _)) if text.chars().count() > SHORT_CHARS + 1 => {
            html! { code title=(text) { (text[..end]) "…" } }
        }
        _ => html! { code { (text) } },
    }
}

/// Formats a whole digest, id or key. A line may break anywhere in it.
pub fn long(text: &str) -> Html {
    html! { code .long { (printable(text)) } }
}

/// Formats `value` out of `max` as a bar and in numbers. `label` is for screen readers.
pub fn bar(label: &str, value: u64, max: u64, show: fn(u64) -> String) -> Html {
    html! {
        progress max=(max.max(1)) value=(value.min(max)) aria-label=(label) {}
        " " span .of { (show(value)) " of " (show(max)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_changes_in_steps_and_is_never_negative() {
        let text = |then_ms, now_ms| {
            let markup = ago(then_ms, now_ms).into_string();
            markup.split_once('>').unwrap().1.trim_end_matches("</time>").to_owned()
        };
        assert_eq!(text(5, 0), "just now");
        assert_eq!(text(0, 59_999), "50 seconds ago");
        assert_eq!(text(0, 172_800_000), "2 days ago");
        assert!(ago(u64::MAX, 0).into_string().contains("ms after 1970"));
    }

    #[test]
    fn a_long_id_is_cut_and_control_characters_are_escaped() {
        assert_eq!(short("seventeen-letters").into_string(), "<code>seventeen-letters</code>");
        let truncated = short("eighteen-letters-x").into_string();
        assert_eq!(truncated, "<code title=\"eighteen-letters-x\">eighteen-letters…</code>");
        assert_eq!(short("<\u{202e}b>").into_string(), "<code>&lt;\\u{202e}b&gt;</code>");
    }
}
