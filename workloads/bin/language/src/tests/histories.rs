//! Conversations and efforts that a chat template does not take as they are.

use std::path::Path;

use serde_json::{Value, json};

use crate::chat::ChatTemplate;
use crate::prompt::TemplateOptions;

/// Shows the first letter of each role, the content, and the names of the calls.
const LENIENT: &str = "{% for m in messages %}{{ m.role[0] }}({{ m.content }}\
    {% for c in m.tool_calls %}!{{ c.function.name }}{% endfor %}){% endfor %}";

/// The rules of Ministral 3.
const MISTRAL: &str = "{% for m in messages if m.role != 'tool' and not m.tool_calls \
    and not (m.role == 'system' and m == messages[0]) %}\
    {{ raise_exception('alternate') if m.role != ['user', 'assistant'][loop.index0 % 2] }}\
    {{ raise_exception('empty') if m.role == 'assistant' and not m.content }}{% endfor %}";

/// The rules of Qwen3.5, Llama 3 and gpt-oss.
const OTHERS: &str = "{% for m in messages %}\
    {{ raise_exception('system') if m.role == 'system' and not loop.first }}\
    {{ raise_exception('single') if m.tool_calls and m.tool_calls | length > 1 }}\
    {{ raise_exception('call') if m.role == 'tool' and not messages[loop.index0 - 1].tool_calls }}\
    {% endfor %}";

fn template(source: &str) -> ChatTemplate {
    let config = json!({ "chat_template": source });
    ChatTemplate::of_config(Path::new("no-assets"), &config).unwrap().unwrap()
}

/// Returns a message for each letter, with its position as its text. `e` is an empty answer, `c`
/// calls `f`, and `p` calls `f` and `g`. These two letters are their results.
fn conversation(letters: &str) -> Vec<Value> {
    let call = |name| json!({ "id": name, "function": { "name": name, "arguments": {} } });
    let message = |(at, letter): (usize, char)| {
        let text = at.to_string();
        match letter {
            's' => json!({ "role": "system", "content": text }),
            'u' => json!({ "role": "user", "content": text }),
            'a' => json!({ "role": "assistant", "content": text }),
            'e' => json!({ "role": "assistant", "content": "" }),
            'c' => json!({ "role": "assistant", "content": text, "tool_calls": [call("f")] }),
            'p' => {
                json!({ "role": "assistant", "content": text, "tool_calls": (["f", "g"].map(call)) })
            }
            id => json!({ "role": "tool", "content": text, "tool_call_id": id }),
        }
    };
    letters.char_indices().map(message).collect()
}

fn prompt(template: &ChatTemplate, letters: &str) -> String {
    let prompt = template.prompt(&conversation(letters), &[], &TemplateOptions::default());
    prompt.unwrap_or_else(|failure| panic!("{letters}: {failure}")).replace("\n\n", " ")
}

#[test]
fn a_history_changes_only_as_far_as_its_template_demands() {
    for (rules, letters, expected) in [
        ("", "uusecfu", "u(0)u(1)s(2)a()a(4!f)t(5)u(6)"),
        (MISTRAL, "ucfu", "u(0)a(1!f)t(2 3)"),
        (MISTRAL, "upgfsu", "u(0)a(1!f!g)t(3)t(2 4 5)"),
        (MISTRAL, "ucu", "u(0)a(1!f)t(2)"),
        (MISTRAL, "ssueu", "s(0 1)u(2 4)"),
        (MISTRAL, "sau", "s(0)u()a(1)u(2)"),
        (MISTRAL, "uacfau", "u(0)a(1 2!f)t(3)a(4)u(5)"),
        (OTHERS, "ucfsu", "u(0)a(1!f)t(2)u(3 4)"),
        (OTHERS, "sfau", "s(0)u(1)a(2)u(3)"),
        (OTHERS, "upgfu", "u(0)a(1!f)t(3)a(!g)t(2)u(4)"),
    ] {
        assert_eq!(prompt(&template(&[rules, LENIENT].concat()), letters), expected, "{letters}");
    }
}

#[test]
fn no_order_of_messages_ends_a_conversation_or_loses_text() {
    const PARTS: [&str; 8] = ["s", "u", "a", "e", "c", "cf", "pgf", "af"];
    for rules in [MISTRAL, OTHERS] {
        let template = template(&[rules, LENIENT].concat());
        for number in 0..PARTS.len().pow(3) {
            let part = |place| PARTS[number / PARTS.len().pow(place) % PARTS.len()];
            let letters = [part(0), part(1), part(2), "u"].concat();
            let prompt = prompt(&template, &letters);
            for (at, _) in letters.char_indices().filter(|(_, letter)| *letter != 'e') {
                assert_eq!(prompt.matches(&at.to_string()).count(), 1, "{letters}: {prompt}");
            }
        }
    }
}

#[test]
fn a_template_gets_a_rare_effort_only_if_it_lists_it() {
    for (listed, effort, expected) in [
        ("", "none", "low off"),
        ("", "minimal", "low on"),
        ("", "medium", "medium on"),
        ("", "max", "high on"),
        ("'none'", "none", "none off"),
        ("\"minimal\"", "none", "minimal off"),
        ("'xhigh'", "max", "xhigh on"),
    ] {
        let shown = "{{ reasoning_effort }} {{ 'on' if enable_thinking else 'off' }}";
        let template = template(&format!("{{# {listed} #}}{shown}"));
        let options =
            TemplateOptions { reasoning_effort: Some(effort.into()), ..Default::default() };
        assert_eq!(template.render(&[], &[], &options).unwrap(), expected);
    }
}
