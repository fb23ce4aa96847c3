//! The structure of the assistant's turn: reasoning, then content, then tool calls.
//!
//! Each model family writes these in its own way, which [`TurnSyntax`] reads off the chat template.
//! [`TurnFormat`] applies it to one request, and has both the grammar and the parser of the turn.
//! All texts here have [marks](crate::marks) for control tokens.

mod probe;
mod scan;
mod rules;
mod schema;
mod tagged;
mod quoted;
mod calls;
mod reasoning;
mod channels;

use runtime::Failure;

use crate::grammar::json_rule;
use crate::marks::without_marks;
use crate::prompt::OutputSchema;
use crate::tools::{ToolCall, Tools};

use calls::CallSyntax;
use channels::Channels;
pub use probe::Probe;
use reasoning::ReasoningTags;
use rules::Rules;
pub use scan::{Progress, length_before};

/// The parts of a turn. While it is [`Progress::Open`], later tokens only append to the texts, and
/// the calls are left out.
#[derive(Debug, Default, PartialEq)]
pub struct Turn {
    pub reasoning: String,
    pub content: String,
    pub calls: Vec<ToolCall>,
    pub state: TurnState,
}

/// The part to which the end of a text belongs.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum TurnState {
    /// The model can still choose whether it reasons.
    #[default]
    Start,
    Reasoning,
    Content,
    Call,
    /// Nothing can follow.
    Done,
}

/// The way in which a model writes a turn.
#[derive(Debug)]
pub enum TurnSyntax {
    /// One message, with markers between its parts.
    Inline { reasoning: Option<ReasoningTags>, calls: Option<Box<CallSyntax>> },
    /// A message for each part, as in gpt-oss.
    Channels(Channels),
}

/// The turns that one request allows.
pub struct TurnFormat<'a> {
    pub syntax: &'a TurnSyntax,
    /// The state in which the prompt leaves the turn.
    pub start: TurnState,
    pub tools: Option<Tools>,
    /// The schema of the content.
    pub schema: Option<&'a OutputSchema>,
}

impl TurnSyntax {
    /// The syntax of a model without a chat template.
    pub const PLAIN: Self = Self::Inline { reasoning: None, calls: None };

    pub fn of(probe: &Probe<'_>) -> Self {
        let inline = || Self::Inline {
            reasoning: ReasoningTags::of(probe),
            calls: CallSyntax::of(probe).map(Box::new),
        };
        Channels::of(probe).map_or_else(inline, Self::Channels)
    }

    pub const fn has_reasoning(&self) -> bool {
        !matches!(self, Self::Inline { reasoning: None, .. })
    }

    pub const fn has_calls(&self) -> bool {
        !matches!(self, Self::Inline { calls: None, .. })
    }

    /// Returns the state after a rendered conversation, which ends with the content `continued`.
    pub fn state_after(&self, prompt: &str, continued: Option<&str>) -> TurnState {
        match self {
            Self::Inline { reasoning: Some(tags), .. } => tags.state_after(prompt, continued),
            Self::Channels(_) if continued.is_none() => TurnState::Start,
            _ => TurnState::Content,
        }
    }
}

impl TurnFormat<'_> {
    /// Returns the grammar in Lark syntax, or `None` if the model is free.
    pub fn grammar(&self) -> Result<Option<String>, Failure> {
        if self.tools.is_none() && self.schema.is_none() {
            return Ok(None);
        }
        let mut rules = Rules::default();
        let start = match self.syntax {
            TurnSyntax::Channels(channels) => channels.grammar(self, &mut rules)?,
            TurnSyntax::Inline { reasoning, calls } => {
                let answer = self.answer_rule(calls.as_deref(), &mut rules)?;
                match reasoning {
                    Some(tags) => tags.grammar(self, &answer, &mut rules),
                    None => answer,
                }
            }
        };
        Ok(Some(rules.finish(&start)))
    }

    /// Splits the text of a completion into its parts.
    pub fn parse(&self, text: &str, progress: Progress) -> Turn {
        let (tags, calls) = match self.syntax {
            TurnSyntax::Channels(channels) => return channels.parse(self, text, progress),
            TurnSyntax::Inline { reasoning, calls } => (reasoning, calls),
        };
        let (mut turn, answer) = match tags {
            Some(tags) => tags.parse(self.start, text, progress),
            None => (Turn::default(), Some(text)),
        };
        let Some(answer) = answer else { return turn };
        turn.state = TurnState::Content;
        let mut content = answer;
        if let Some((syntax, tools)) = calls.as_ref().zip(self.tools.as_ref()) {
            let (before, calls) = syntax.find(answer, tools);
            // In JSON, the marker of a call is a part of a string.
            let is_blank = before.trim_ascii().is_empty();
            if is_blank || self.schema.is_none() {
                if let Some(calls) = calls {
                    turn.state = TurnState::Call;
                    if progress == Progress::Ended {
                        turn.calls = syntax.parse(calls, tools);
                    }
                }
                if progress == Progress::Open || !turn.calls.is_empty() {
                    content = if is_blank { "" } else { before };
                }
            }
        }
        turn.content = without_marks(content);
        turn
    }

    /// Returns whether the content may be any text.
    fn is_free(&self) -> bool {
        self.schema.is_none() && !self.requires_call()
    }

    pub fn requires_call(&self) -> bool {
        self.tools.as_ref().is_some_and(|tools| tools.is_required)
    }

    /// Returns the rule for the part after the reasoning.
    fn answer_rule(
        &self,
        syntax: Option<&CallSyntax>,
        rules: &mut Rules,
    ) -> Result<String, Failure> {
        let json = self.schema.filter(|_| !self.requires_call()).map(json_rule);
        let mut options = Vec::from_iter(json.map(|json| rules.add(&json)));
        if let Some((syntax, tools)) = syntax.zip(self.tools.as_ref()) {
            options.push(match self.is_free() {
                true => format!("TEXT? | {}", syntax.rule_after_text(tools, rules)?),
                false => syntax.rule(tools, rules)?,
            });
        }
        Ok(rules.any(&options))
    }
}
