//! Tool calls inside a message: their syntax, their grammar and their parser.

use runtime::Failure;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::grammar::json_rule;
use crate::marks::is_mark;
use crate::prompt::OutputSchema;
use crate::tools::{ToolCall, Tools};

use super::probe::{self, CONTENT, ID, NAME, Probe, after_common};
use super::quoted::Quoted;
use super::rules::{CALL_ID, CALL_ID_CHARS, Rules, literal};
use super::scan::Progress;
use super::schema::Parameters;
use super::tagged::Tagged;

/// The arguments of the sample call, and their keys and values in order.
const ARGUMENTS: &str = r#"{"key_a": "VALUE_A", "key_b": "VALUE_B"}"#;
const ARGUMENT_PARTS: [&str; 4] = ["key_a", "VALUE_A", "key_b", "VALUE_B"];

/// The head of a call that is a bare JSON object, as in Llama 3.
const BARE_HEAD: &str = r#"{"name": ""#;

/// The lexemes before the name in such a call. A model may put whitespace between them.
const BARE_OPENINGS: [&[&str]; 2] =
    [&["{", "\"name\"", ":"], &["{", "\"type\"", ":", "\"function\"", ",", "\"name\"", ":"]];

/// A call is a name, `before_arguments` and the arguments. The calls of a message stand between
/// `head` and `tail`.
#[derive(Debug)]
pub struct CallSyntax {
    head: String,
    before_arguments: String,
    arguments: ArgumentSyntax,
    /// The text between two calls, if a message may have several.
    between: Option<String>,
    tail: String,
}

#[derive(Debug)]
enum ArgumentSyntax {
    Json,
    Tagged(Tagged),
    Quoted(Quoted),
}

/// The result of comparing the start of a text.
enum Match<'a> {
    Whole(&'a str),
    /// The text ends before a difference.
    Partial,
    Different,
}

impl CallSyntax {
    /// Returns `None` unless the template renders tools, and calls in a known kind of syntax.
    pub fn of(probe: &Probe<'_>) -> Option<Self> {
        let tools = [probe::tool()];
        let plain = probe.render(&[probe::answer()], &tools)?;
        if probe.render(&[probe::answer()], &[]).is_some_and(|without| without == plain) {
            return None;
        }
        // The calls are the difference from the message without a call.
        let plain = probe.marked(&plain);
        let (before, after) = plain.rsplit_once(CONTENT)?;
        let arguments: Value = serde_json::from_str(ARGUMENTS).ok()?;
        let calls = |count| {
            let text = probe.marked(&probe.render(&[probe::calls(count, &arguments)], &tools)?);
            let text = after_common(&text, before);
            let text = probe.before_end(text.strip_suffix(after).unwrap_or(text));
            Some(text.trim().replace(ID, &CALL_ID.to_string()))
        };
        let one = calls(1)?;
        let (head, rest) = one.split_once(NAME).filter(|(head, _)| !head.is_empty())?;
        let (before_arguments, arguments, tail) = ArgumentSyntax::of(rest)?;
        let call = one.strip_prefix(head)?.strip_suffix(tail)?;
        let between = |two: String| {
            let inner = two.strip_prefix(head)?.strip_suffix(tail)?;
            Some(inner.strip_prefix(call)?.strip_suffix(call)?.to_string())
        };
        Some(Self {
            head: head.into(),
            before_arguments: before_arguments.into(),
            arguments,
            between: calls(2).and_then(between),
            tail: tail.into(),
        })
    }

    /// Returns the rule for calls without content.
    pub fn rule(&self, tools: &Tools, rules: &mut Rules) -> Result<String, Failure> {
        let (calls, end) = self.call_rules(tools, rules)?;
        if self.head != BARE_HEAD {
            let call = self.any_call(tools, &calls, rules);
            return Ok(format!("{} {call} {end}", literal(&self.head)));
        }
        // With the lexemes of JSON, the lexer can follow a call and a response format at once.
        let option = |(function, call): (&OutputSchema, &String)| {
            let name = literal(&json!(function.name).to_string());
            format!(r#""{{" "\"name\"" ": " {name} {} {call}"#, self.after_bare_name())
        };
        let options: Vec<_> = tools.functions.iter().zip(&calls).map(option).collect();
        Ok(format!("{} {end}", rules.any(&options)))
    }

    /// Returns the rule for any content, and calls after it.
    pub fn rule_after_text(&self, tools: &Tools, rules: &mut Rules) -> Result<String, Failure> {
        let (calls, end) = self.call_rules(tools, rules)?;
        if self.head != BARE_HEAD {
            let head = |(marker, rest)| format!("{} {}", rules.text_until(marker), literal(rest));
            let heads: Vec<_> = self.openings().map(head).collect();
            let call = self.any_call(tools, &calls, rules);
            return Ok(format!("{} {call} {end}", rules.any(&heads)));
        }
        // Only the name of a function tells a bare call from other JSON.
        let spaced = |lexemes: &[&str]| {
            String::from_iter(lexemes.iter().map(|it| format!("{} BLANK? ", literal(it))))
        };
        let opening = BARE_OPENINGS.map(spaced).join("| ");
        let mut options = vec![];
        for (function, call) in tools.functions.iter().zip(&calls) {
            let name = literal(&json!(function.name).to_string());
            let text = rules.lazy(&format!("TEXT? ({opening}) {name}"));
            options.push(format!("{text} {} {call}", self.after_bare_name()));
        }
        Ok(format!("{} {end}", rules.any(&options)))
    }

    /// Returns the text before the calls, or before a suffix that may become their start. The
    /// second text starts with the name in the first call.
    pub fn find<'a>(&self, text: &'a str, tools: &Tools) -> (&'a str, Option<&'a str>) {
        if self.head != BARE_HEAD {
            let found = self.openings().map(|(marker, rest)| {
                let (before, after) = Progress::Open.split(text, marker);
                (before, after.map(|after| skip(after, rest).unwrap_or_default()))
            });
            return found.min_by_key(|(before, _)| before.len()).unwrap_or((text, None));
        }
        for (start, _) in text.match_indices('{') {
            for opening in BARE_OPENINGS {
                let rest = match compare(&text[start..], opening) {
                    Match::Whole(rest) => rest.trim_ascii_start(),
                    Match::Partial => return (&text[..start], None),
                    Match::Different => continue,
                };
                for function in &tools.functions {
                    match compare(rest, &[&json!(function.name).to_string()]) {
                        Match::Whole(_) => return (&text[..start], Some(&rest[1..])),
                        Match::Partial => return (&text[..start], None),
                        Match::Different => {}
                    }
                }
            }
        }
        (text, None)
    }

    /// Parses calls, from the name in the first.
    pub fn parse(&self, text: &str, tools: &Tools) -> Vec<ToolCall> {
        let mut calls = vec![];
        let mut rest = Some(text);
        while let Some((call, after)) = rest.and_then(|text| self.parse_call(text, tools)) {
            calls.push(call);
            rest = self.between.as_ref().and_then(|between| skip(after, between));
        }
        calls
    }

    fn parse_call<'a>(&self, text: &'a str, tools: &Tools) -> Option<(ToolCall, &'a str)> {
        let named = tools.functions.iter().filter_map(|function| {
            Some((function, skip(text.strip_prefix(&function.name)?, &self.before_arguments)?))
        });
        let (function, text) = named.max_by_key(|(function, _)| function.name.len())?;
        let (arguments, rest) = match &self.arguments {
            ArgumentSyntax::Json => {
                let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
                let value = values.next().and_then(Result::ok);
                let (json, rest) =
                    text.split_at(value.map_or(text.len(), |_| values.byte_offset()));
                (json.into(), rest)
            }
            ArgumentSyntax::Tagged(syntax) => syntax.parse(&Parameters::of(function), text),
            ArgumentSyntax::Quoted(syntax) => syntax.parse(text),
        };
        Some((ToolCall { name: function.name.clone(), arguments }, rest))
    }

    /// Yields each marker that starts calls, and the text between it and the name. Qwen3-Coder
    /// sometimes leaves out the outer tag, and starts with `<function=`.
    fn openings(&self) -> impl Iterator<Item = (&str, &str)> {
        let (marker, rest) = self.head.split_at(self.marker().len());
        let inner = rest.trim_ascii_start();
        let is_tag = matches!(self.arguments, ArgumentSyntax::Tagged(_)) && inner.starts_with('<');
        [(marker, rest)].into_iter().chain(is_tag.then_some((inner, "")))
    }

    /// Returns the start of `head` by which a model commits to a call: a control token, a tag such
    /// as `<tool_call>`, or else the first line.
    fn marker(&self) -> &str {
        let first = self.head.chars().next().filter(|first| is_mark(*first));
        let tag = self.head.find('>').filter(|_| self.head.starts_with('<')).map(|at| at + 1);
        let line = self.head.find(|next| next == '\n' || next == CALL_ID || is_mark(next));
        let length = first.map(char::len_utf8).or(tag.into_iter().chain(line).min());
        &self.head[..length.unwrap_or(self.head.len())]
    }

    /// Returns the rule for the arguments of each function, and the expression for all that follows
    /// the first call.
    fn call_rules(
        &self,
        tools: &Tools,
        rules: &mut Rules,
    ) -> Result<(Vec<String>, String), Failure> {
        let rule = |function| match &self.arguments {
            ArgumentSyntax::Json => Ok(rules.add(&json_rule(function))),
            ArgumentSyntax::Tagged(syntax) => syntax.rule(&Parameters::of(function), rules),
            ArgumentSyntax::Quoted(syntax) => syntax.rule(&Parameters::of(function), rules),
        };
        let arguments: Vec<_> = tools.functions.iter().map(rule).collect::<Result<_, _>>()?;
        let between = self.between.as_ref().filter(|_| tools.is_parallel);
        let more = between
            .map(|it| format!("({} {})*", literal(it), self.any_call(tools, &arguments, rules)));
        // A line break after a call must not commit the model to a further one.
        let mut tails = vec![literal(&self.tail)];
        if let Some(next) = between.and_then(|between| between.strip_prefix(&self.tail)) {
            let blank = &next[..next.len() - next.trim_ascii_start().len()];
            tails.extend((!blank.is_empty()).then(|| literal(&(self.tail.clone() + blank))));
        }
        Ok((arguments, format!("{} {}", more.unwrap_or_default(), rules.any(&tails))))
    }

    fn any_call(&self, tools: &Tools, arguments: &[String], rules: &mut Rules) -> String {
        let call = |(function, arguments): (&OutputSchema, &String)| {
            format!("{} {arguments}", literal(&(function.name.clone() + &self.before_arguments)))
        };
        rules.any(&Vec::from_iter(tools.functions.iter().zip(arguments).map(call)))
    }

    /// Returns the lexemes between the quoted name of a bare call and its arguments.
    fn after_bare_name(&self) -> String {
        let text = self.before_arguments.strip_prefix('"').unwrap_or(&self.before_arguments);
        match text.strip_prefix(", ").and_then(|key| key.strip_suffix(": ")) {
            Some(key) => format!(r#"", " {} ": ""#, literal(key)),
            None => literal(text),
        }
    }
}

impl ArgumentSyntax {
    /// Takes the text after the name of the sample call. Returns the texts around the syntax.
    fn of(text: &str) -> Option<(&str, Self, &str)> {
        if let Some((before, after)) = text.split_once(ARGUMENTS) {
            return Some((before, Self::Json, after));
        }
        let (first, rest) = text.split_once(ARGUMENT_PARTS[0])?;
        let (before_value, rest) = rest.split_once(ARGUMENT_PARTS[1])?;
        let (between, rest) = rest.split_once(ARGUMENT_PARTS[2])?;
        let last = rest.strip_prefix(before_value)?.strip_prefix(ARGUMENT_PARTS[3])?;
        if let Some(quote) = before_value.strip_prefix(':')
            && between.strip_suffix(',') == Some(quote)
            && !["", "\"", "'"].contains(&quote)
        {
            let tail = last.strip_prefix(quote)?.strip_prefix('}')?;
            let syntax = Self::Quoted(Quoted { quote: quote.into() });
            return Some((first.strip_suffix('{')?, syntax, tail));
        }
        let (before, open) = first.split_at(first.rfind('<')?);
        let close = between.strip_suffix(open).filter(|close| close.contains("</"))?;
        let tail = last.strip_prefix(close).filter(|tail| !tail.is_empty())?;
        let syntax =
            Tagged { open: open.into(), before_value: before_value.into(), close: close.into() };
        Some((before, Self::Tagged(syntax), tail))
    }
}

/// Returns a text after its start `expected`. SentencePiece may have dropped a space of that.
fn skip<'a>(text: &'a str, expected: &str) -> Option<&'a str> {
    expected.chars().try_fold(text, |text, next| match next {
        CALL_ID => text.get(CALL_ID_CHARS..),
        ' ' => Some(text.strip_prefix(' ').unwrap_or(text)),
        _ => text.strip_prefix(next),
    })
}

/// Compares the start of a text with lexemes, each of which may follow whitespace.
fn compare<'a>(mut text: &'a str, lexemes: &[&str]) -> Match<'a> {
    for lexeme in lexemes {
        text = text.trim_ascii_start();
        match text.strip_prefix(lexeme) {
            Some(rest) => text = rest,
            None if lexeme.starts_with(text) => return Match::Partial,
            None => return Match::Different,
        }
    }
    Match::Whole(text)
}
