//! One job: its arguments and assets, the prepared model, and the answer to a question.

use std::path::{Path, PathBuf};

use tract_onnx::prelude::*;

use crate::answer::{self, Scale};
use crate::failure::{Failure, note};
use crate::labels::Labels;
use crate::model::{self, Declaration, Plan, Port, Side, settings};
use crate::purpose::{self, Purpose};
use crate::question::Question;
use crate::request::{self, Fit, Form, Request};
use crate::text::{self, TextReader};
use crate::vector::{self, Embedder};
use crate::{json, npy, npz, objects, picture, preprocessor};

/// Classes in the answer to a picture, if the model has a name for each, or to a text.
const CLASSES: usize = 5;

#[derive(Debug)]
pub struct Session {
    assets: PathBuf,
    request: Request,
    model: Declaration,
    labels: Labels,
    text: Option<TextReader>,
    /// Makes the vector of a text. A failure matters only to models that have one.
    embedder: Result<Embedder, Failure>,
    purpose: Purpose,
    /// Whether several classes can be true at once.
    has_many_labels: bool,
    /// The model for the shapes that are likely.
    plan: Option<Plan>,
}

impl Session {
    /// Reads the assets, and prepares the model as far as it is possible without a slice.
    pub fn prepare(arguments: &[String], assets: &Path) -> Result<Self, Failure> {
        let source = model::read(assets)?;
        let model = Declaration::of(&source.proto)?;
        let purpose = Purpose::of(&model, assets);
        let mut image = Request::default().image;
        if purpose == Purpose::Objects {
            image.fit = Fit::Inside;
        }
        preprocessor::apply(assets, &mut image);
        let request = request::parse(arguments, image)?;
        // Assets without names: the labels follow the model, its weights and the tokenizer.
        let is_second = text::tokenizer(assets).is_some_and(|path| path.ends_with("1"));
        let is_second = is_second || source.files.is_nameless();
        let labels = Labels::read(&model, assets, if is_second { 2 } else { 1 })?;
        let text = TextReader::read(assets, &model, &request.text)?;
        let embedder = Embedder::read(assets, &request.text);
        let kind = &settings(assets, "config")["problem_type"];
        let has_many_labels = kind == "multi_label_classification";
        let mut session = Self {
            assets: assets.into(),
            request,
            model,
            labels,
            text,
            embedder,
            purpose,
            has_many_labels,
            plan: None,
        };
        if !session.request.describe {
            let inputs = session.model.inputs.iter().map(|port| session.likely(port));
            let inputs = inputs.collect::<Option<_>>();
            // If it fails, the shapes of the slice may do better.
            session.plan = inputs.and_then(|likely| Plan::new(&source, likely).ok());
        }
        Ok(session)
    }

    /// Returns the type and shape that an input is likely to have. An open first side is a batch,
    /// with one row, and another one of a text is its length.
    fn likely(&self, port: &Port) -> Option<(DatumType, Vec<Side>)> {
        let is_first = self.model.inputs.first().is_some_and(|first| first.name == port.name);
        let given = self.request.shapes.iter().find(|shape| match &shape.input {
            Some(name) => *name == port.name,
            None => is_first,
        });
        let declared = || {
            let sides = port.shape.as_ref()?.iter().enumerate();
            let side = |(index, side): (usize, &Option<usize>)| match side {
                Some(length) => Some(Side::Fixed(*length)),
                None if index == 0 => Some(Side::Fixed(1)),
                None => self.text.as_ref().map(|_| Side::Open("tokens")),
            };
            sides.map(side).collect()
        };
        let shape = given.map(|shape| shape.sides.clone());
        let shape = shape.or_else(|| picture::shape(port, &self.request.image)).map(fixed);
        Some((port.datum, shape.or_else(declared)?))
    }

    pub fn answer(&self, input: &[u8]) -> Result<Vec<u8>, Failure> {
        if self.request.describe {
            return Ok(json::describe(&self.model).into_bytes());
        }
        let question = Question::read(input, &self.model, &self.request, self.text.as_ref())?;
        self.check_purpose(&question)?;
        let signatures = question.signatures();
        let likely = self.plan.as_ref().filter(|plan| plan.fits(&signatures));
        let mut outputs = match likely.map(|plan| self.outputs(&question, plan)) {
            Some(Ok(outputs)) => outputs,
            Some(Err(failure)) if question.tokens.is_none() => return Err(failure),
            // A plan for texts of any length may still fail at one that has a plan of its own.
            _ => {
                let exact = signatures.into_iter().map(|(datum, shape)| (datum, fixed(shape)));
                let source = model::read(&self.assets)?;
                self.outputs(&question, &Plan::new(&source, exact.collect())?)?
            }
        };
        if let Some(objects) = self.objects(&question, &outputs)? {
            let Request { top, threshold, .. } = self.request;
            let text = match top.is_some() || threshold.is_some() {
                true => format!("{objects}\n"),
                // Programs may read the tensors.
                false => json::write(question.id.as_ref(), &outputs, Some(&objects)),
            };
            return Ok(text.into_bytes());
        }
        if let Some(text) = self.classes(&question, &outputs)? {
            return Ok(text.into_bytes());
        }
        if let Some(tokens) = question.tokens {
            outputs = vector::of_text(outputs, tokens, &self.embedder)?;
        }
        match self.request.output.or(question.form) {
            Some(Form::Npy) if outputs.len() == 1 => npy::write(&outputs[0].1),
            Some(Form::Npy | Form::Npz) => npz::write(&outputs),
            Some(Form::Json) | None => {
                Ok(json::write(question.id.as_ref(), &outputs, None).into_bytes())
            }
        }
    }

    /// Tells what the answer is about, if users of other models would misread it.
    fn check_purpose(&self, question: &Question) -> Result<(), Failure> {
        let Request { top, softmax, threshold, .. } = self.request;
        match self.purpose {
            Purpose::Objects if softmax || (top.is_some() && question.view.is_none()) => {
                return Err(Failure::Request(
                    "this model finds objects in pictures, and has no class for the whole; leave \
                     out `top` and `softmax`"
                        .into(),
                ));
            }
            Purpose::Any | Purpose::Pairs if threshold.is_some() => {
                return Err(Failure::Request(
                    "`threshold` is for models that find objects, and this one does not; leave it \
                     out"
                    .into(),
                ));
            }
            Purpose::Pairs if question.tokens.is_some_and(|tokens| !tokens.is_pair) => {
                note(purpose::PAIRS);
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the objects in a picture, unless somebody wants the tensors alone.
    fn objects(
        &self,
        question: &Question,
        outputs: &[(String, Tensor)],
    ) -> Result<Option<String>, Failure> {
        let Request { top, threshold, output, .. } = self.request;
        let is_wanted =
            self.purpose == Purpose::Objects && !matches!(output, Some(Form::Npy | Form::Npz));
        match &question.view {
            Some(view) if is_wanted => {
                let top = top.unwrap_or(usize::MAX);
                objects::found(outputs, &self.labels, view, threshold, top)
            }
            _ => Ok(None),
        }
    }

    /// Returns the best classes, if somebody wants them or there is no other answer.
    fn classes(
        &self,
        question: &Question,
        outputs: &[(String, Tensor)],
    ) -> Result<Option<String>, Failure> {
        let Some(scores) = answer::scores(outputs) else { return Ok(None) };
        let is_of_text = question.tokens.is_some();
        // A model for parts of a text has a row for each token.
        let is_classified = match is_of_text {
            true => scores.rank() == 2 && (is_logits(outputs) || self.is_classified(scores)),
            false => question.form.is_none() && self.is_classified(scores),
        };
        let shown = (self.request.softmax || is_classified).then_some(CLASSES);
        let Some(top) = self.request.top.or(shown) else { return Ok(None) };
        let scale = match is_of_text && is_logits(outputs) && !self.request.text.raw {
            _ if self.request.softmax => Scale::Softmax,
            true if self.has_many_labels => Scale::Sigmoid,
            true => Scale::Softmax,
            false => Scale::Raw,
        };
        answer::classes(scores, top, scale, &self.labels).map(Some)
    }

    /// Returns whether there is a score for each label.
    fn is_classified(&self, scores: &Tensor) -> bool {
        let classes = answer::count(scores);
        classes > 1 && classes == self.labels.len()
    }

    /// Runs the model, and returns the wanted outputs by their names.
    fn outputs(&self, question: &Question, plan: &Plan) -> Result<Vec<(String, Tensor)>, Failure> {
        let mut runs = vec![];
        for row in 0..question.rows.unwrap_or(1) {
            let inputs = question.inputs(row);
            runs.push(plan.run(&inputs.map_err(|error| Failure::Slice(error.to_string()))?)?);
        }
        let mut outputs = vec![];
        for (index, port) in self.model.outputs.iter().enumerate() {
            if !question.outputs.is_empty() && !question.outputs.contains(&port.name) {
                continue;
            }
            let rows: Vec<Tensor> = runs.iter().map(|run| run[index].clone()).collect();
            outputs.push((port.name.clone(), joined(rows, port)?));
        }
        if outputs.is_empty() {
            let names: Vec<&str> =
                self.model.outputs.iter().map(|port| port.name.as_str()).collect();
            return Err(Failure::Slice(format!(
                "the model has none of the outputs {:?}; it has {names:?}",
                question.outputs
            )));
        }
        Ok(outputs)
    }
}

fn fixed(shape: Vec<usize>) -> Vec<Side> {
    shape.into_iter().map(Side::Fixed).collect()
}

/// Returns whether the first output has the scores of classes, by the name that all exporters of
/// Transformers use.
fn is_logits(outputs: &[(String, Tensor)]) -> bool {
    outputs.first().is_some_and(|(name, scores)| name == "logits" && answer::count(scores) > 1)
}

/// Joins the outputs of the rows, and gives them the declared type: the library has one of its own
/// for lengths.
fn joined(rows: Vec<Tensor>, port: &Port) -> Result<Tensor, Failure> {
    let is_row = |row: &Tensor| row.shape().first() == Some(&1);
    let tensor = match &rows[..] {
        [one] => Ok(one.clone()),
        rows if rows.iter().all(is_row) => Tensor::stack_tensors(0, rows),
        _ => {
            return Err(Failure::Slice(format!(
                "the output `{}` has no side for several rows; send each in a slice of its own",
                port.name
            )));
        }
    };
    let tensor = tensor.and_then(|tensor| Ok(tensor.cast_to_dt(port.datum)?.into_owned()));
    tensor.map_err(|error| Failure::Model(format!("the output `{}` fails: {error}", port.name)))
}
