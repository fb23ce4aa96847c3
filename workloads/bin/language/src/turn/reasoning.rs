//! Reasoning between two tags at the start of a message.

use serde_json::json;

use crate::marks::without_marks;

use super::probe::{self, CONTENT, Probe, after_common};
use super::rules::Rules;
use super::scan::Progress;
use super::{Turn, TurnFormat, TurnState};

const REASONING: &str = "SAMPLE_REASONING";

/// The tags of models whose templates mention them, but render no reasoning beside content.
const KNOWN_TAGS: [[&str; 2]; 3] =
    [["<think>", "</think>"], ["[THINK]", "[/THINK]"], ["<|channel>thought", "<channel|>"]];

#[derive(Debug)]
pub struct ReasoningTags {
    /// The two tags as a prompt spells them.
    names: [String; 2],
    start: String,
    end: String,
}

impl ReasoningTags {
    pub fn of(probe: &Probe<'_>) -> Option<Self> {
        let known = KNOWN_TAGS.into_iter().find(|[_, end]| probe.chat.mentions(end));
        let names = rendered_tags(probe).or_else(|| Some(known?.map(String::from)))?;
        Some(Self { start: probe.marked(&names[0]), end: probe.marked(&names[1]), names })
    }

    /// Returns the state after a prompt. A template can open the reasoning, or close it to turn it
    /// off, and so can the content that the model continues.
    pub fn state_after(&self, prompt: &str, continued: Option<&str>) -> TurnState {
        let [start, end] = &self.names;
        match continued.map(str::trim).filter(|content| !content.is_empty()) {
            Some(text) if text.starts_with(start) && !text.contains(end) => TurnState::Reasoning,
            Some(_) => TurnState::Content,
            None if prompt.trim_end().ends_with(start) => TurnState::Reasoning,
            None if prompt.trim_end().ends_with(end) => TurnState::Content,
            None => TurnState::Start,
        }
    }

    /// Returns the expression for a turn, whose part after the reasoning is the rule `answer`.
    pub(super) fn grammar(
        &self,
        format: &TurnFormat<'_>,
        answer: &str,
        rules: &mut Rules,
    ) -> String {
        let end = rules.text_until(&self.end);
        let (blank, reasoned) = match format.is_free() {
            true => ("BLANK?", format!("TEXT? | {end} {answer}")),
            false => ("", format!("{end} SPACE? {answer}")),
        };
        match format.start {
            TurnState::Start => {
                format!("{answer} | {} ({reasoned})", rules.until(blank, &self.start))
            }
            TurnState::Reasoning => reasoned,
            _ => answer.into(),
        }
    }

    /// Returns a turn with the reasoning, and the text after it if that has begun.
    pub(super) fn parse<'a>(
        &self,
        start: TurnState,
        text: &'a str,
        progress: Progress,
    ) -> (Turn, Option<&'a str>) {
        let trimmed = text.trim_ascii_start();
        let inner = match (start, trimmed.strip_prefix(&self.start)) {
            (TurnState::Start | TurnState::Reasoning, Some(inner)) => inner,
            (TurnState::Start | TurnState::Reasoning, None)
                if progress == Progress::Open && self.start.starts_with(trimmed) =>
            {
                return (Turn { state: start, ..Turn::default() }, None);
            }
            (TurnState::Reasoning, None) => text,
            _ => return (Turn::default(), Some(text)),
        };
        let (reasoning, answer) = progress.split(inner, &self.end);
        let reasoning = without_marks(reasoning).trim_ascii().into();
        let turn = Turn { reasoning, state: TurnState::Reasoning, ..Turn::default() };
        (turn, answer.map(str::trim_ascii_start))
    }
}

/// Returns the texts around the reasoning of a sample message. An earlier message without reasoning
/// shows where the header ends.
fn rendered_tags(probe: &Probe<'_>) -> Option<[String; 2]> {
    let earlier = probe.render(&[probe::answer(), probe::question()], &[])?;
    let mut answer = probe::answer();
    answer["reasoning_content"] = json!(REASONING);
    let reasoned = probe.render(&[answer], &[])?;
    let (start, rest) = after_common(&reasoned, &earlier).split_once(REASONING)?;
    let tags = [start, rest.split_once(CONTENT)?.0].map(|tag| tag.trim().to_string());
    let is_tag = |tag: &String| tag.starts_with(['<', '[']) && !tag.contains('\n');
    tags.iter().all(is_tag).then_some(tags)
}
