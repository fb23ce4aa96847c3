//! The Harmony format of gpt-oss. A turn is a series of messages, each with a channel in its
//! header: `analysis` is reasoning, `final` is content, and `commentary` is a call if it has a
//! recipient, or else content that announces one. <https://github.com/openai/harmony>

use runtime::Failure;

use crate::grammar::json_rule;
use crate::marks::without_marks;
use crate::tools::ToolCall;

use super::probe::{self, CONTENT, Probe};
use super::rules::{Rules, literal};
use super::scan::Progress;
use super::{Turn, TurnFormat, TurnState};

const RECIPIENT: &str = " to=functions.";

/// The special tokens.
#[derive(Debug)]
pub struct Channels {
    start: String,
    channel: String,
    constrain: String,
    message: String,
    end: String,
}

impl Channels {
    pub fn of(probe: &Probe<'_>) -> Option<Self> {
        let sample = probe.render(&[probe::answer()], &[])?;
        sample.contains(&format!("<|channel|>final<|message|>{CONTENT}")).then(|| Self {
            start: probe.marked("<|start|>"),
            channel: probe.marked("<|channel|>"),
            constrain: probe.marked("<|constrain|>"),
            message: probe.marked("<|message|>"),
            end: probe.marked("<|end|>"),
        })
    }

    /// Returns the expression for a turn.
    pub(super) fn grammar(
        &self,
        format: &TurnFormat<'_>,
        rules: &mut Rules,
    ) -> Result<String, Failure> {
        let content = format.schema.map_or_else(|| "TEXT?".into(), |it| rules.add(&json_rule(it)));
        if format.start != TurnState::Start {
            return match format.requires_call() {
                true => Err(Failure::input(
                    "`tool_choice`: this model cannot call a tool in a message that it continues; \
                     end `messages` with another role",
                )),
                false => Ok(content),
            };
        }
        let channel = literal(&self.channel);
        let message = literal(&self.message);
        let body = format!(r#"(" " ({})? "json")? {message}"#, literal(&self.constrain));
        let either = r#"("analysis" | "commentary")"#;
        let mut last = vec![];
        if !format.requires_call() {
            last.push(format!(r#"{channel} "final" {body} {content}"#));
        }
        for function in format.tools.iter().flat_map(|tools| &tools.functions) {
            let to = literal(&format!("{RECIPIENT}{}", function.name));
            let arguments = rules.add(&json_rule(function));
            let header = format!("({to} {channel} {either} | {channel} {either} {to})");
            last.push(format!("{header} {body} {arguments}"));
        }
        let earlier = if format.schema.is_some() { r#""analysis""# } else { either };
        let text = rules.text_until(&self.end);
        let next = literal(&format!("{}assistant", self.start));
        Ok(format!("({channel} {earlier} {message} {text} {next})* {}", rules.any(&last)))
    }

    pub(super) fn parse(&self, format: &TurnFormat<'_>, text: &str, progress: Progress) -> Turn {
        let mut turn = Turn::default();
        if format.start != TurnState::Start {
            let (content, after) = progress.split(text, &self.end);
            turn.content = without_marks(content);
            turn.state = after.map_or(TurnState::Content, |_| TurnState::Done);
            return turn;
        }
        let mut rest = Some(text);
        while let Some((header, after)) = rest.and_then(|rest| rest.split_once(&self.message)) {
            let recipient = header.split_once(RECIPIENT.trim_start());
            if let Some(((_, name), tools)) = recipient.zip(format.tools.as_ref()) {
                let names = tools.functions.iter().map(|function| &function.name);
                let name = names.filter(|it| name.starts_with(*it)).max_by_key(|it| it.len());
                let call = |name: &String| ToolCall { name: name.clone(), arguments: after.into() };
                turn.calls.extend(name.filter(|_| progress == Progress::Ended).map(call));
                turn.state = TurnState::Call;
                return turn;
            }
            let (body, after) = progress.split(after, &self.end);
            let channel = header.rsplit(&self.channel).next().unwrap_or_default();
            if channel.starts_with("final") {
                append(&mut turn.content, body);
                turn.state = after.map_or(TurnState::Content, |_| TurnState::Done);
                return turn;
            }
            if channel.starts_with("analysis") {
                append(&mut turn.reasoning, body);
                turn.state = TurnState::Reasoning;
            } else {
                append(&mut turn.content, body);
            }
            if after.is_some() {
                turn.state = TurnState::Start;
            }
            rest = after;
        }
        match progress {
            // Further reasoning can follow an announcement, and a stream has all reasoning first.
            Progress::Open => turn.content.clear(),
            Progress::Ended if !text.contains(&self.channel) => turn.content = without_marks(text),
            Progress::Ended => {}
        }
        turn
    }
}

/// Appends the body of a message to those of the same kind before it.
fn append(text: &mut String, body: &str) {
    if !text.is_empty() && !body.is_empty() {
        text.push('\n');
    }
    *text += &without_marks(body);
}
