//! A session: the options and the prepared model, which then processes slices.

use std::path::{Path, PathBuf};

use hf_model::config::Config;
use hf_model::embedding::Embedder;
use hf_model::scores::ScoreFunction;
use runtime::Failure;
use tract_onnx::prelude::*;

use crate::dtype::NamedTensor;
use crate::labels::Labels;
use crate::model::{self, Dim, ModelInfo, Plan, TensorSpec};
use crate::options::{self, Fit, Format, Options, TextOutput};
use crate::request::Request;
use crate::task::{self, Task};
use crate::text_input::{self, TextEncoder};
use crate::{classification, detection, embedding, image_input, json, npy, npz, preprocessor};

/// Number of classes in the output unless `top=` is given.
const DEFAULT_TOP_K: usize = 5;

#[derive(Debug)]
pub struct Session {
    assets: PathBuf,
    options: Options,
    model: ModelInfo,
    labels: Labels,
    text: Option<TextEncoder>,
    /// An error here matters only if the model turns out to need pooling.
    embedder: Result<Embedder, Failure>,
    task: Task,
    config: Config,
    /// The plan for the expected input shapes.
    plan: Option<Plan>,
}

impl Session {
    /// Loads the assets, and compiles the model if its input shapes are predictable.
    pub fn prepare(arguments: &[String], assets: &Path) -> Result<Self, Failure> {
        let source = model::read(assets)?;
        let model = ModelInfo::of(&source.proto)?;
        let config = Config::load_optional(assets)?;
        let task = Task::of(&model, &config);
        let mut image = Options::default().image;
        if task == Task::ObjectDetection {
            image.fit = Fit::Inside;
        }
        preprocessor::apply(assets, &mut image)?;
        let options = options::parse(arguments, image)?;
        // Unnamed assets are in the order: model, external data or tokenizer, labels.
        let is_second = text_input::tokenizer(assets).is_some_and(|path| path.ends_with("1"));
        let is_second = is_second || source.files.is_unnamed();
        let labels = Labels::read(&model, assets, if is_second { 2 } else { 1 })?;
        let text = TextEncoder::load(assets, &model, &config, &options.text)?;
        let embedder = embedding::load(assets, &options.text);
        let mut session = Self {
            assets: assets.into(),
            options,
            model,
            labels,
            text,
            embedder,
            task,
            config,
            plan: None,
        };
        if !session.options.describe {
            let inputs = session.model.inputs.iter().map(|spec| session.expected_input(spec));
            let inputs = inputs.collect::<Option<_>>();
            // After a failure, the slice's actual shapes get another try.
            session.plan = inputs.and_then(|inputs| Plan::new(&source, inputs).ok());
        }
        Ok(session)
    }

    /// Returns the expected type and shape of an input. A dynamic first dimension is a batch of 1,
    /// and another dynamic dimension of a text model is the sequence length.
    fn expected_input(&self, spec: &TensorSpec) -> Option<(DatumType, Vec<Dim>)> {
        let is_first = self.model.inputs.first().is_some_and(|first| first.name == spec.name);
        let given = self.options.shapes.iter().find(|shape| match &shape.input {
            Some(name) => *name == spec.name,
            None => is_first,
        });
        let declared = || {
            let dims = spec.shape.as_ref()?.iter().enumerate();
            let dim = |(index, dim): (usize, &Option<usize>)| match dim {
                Some(length) => Some(Dim::Fixed(*length)),
                None if index == 0 => Some(Dim::Fixed(1)),
                None => self.text.as_ref().map(|_| Dim::Symbolic("tokens")),
            };
            dims.map(dim).collect()
        };
        let shape = given.map(|shape| shape.dims.clone());
        let shape = shape.or_else(|| image_input::shape(spec, &self.options.image)).map(fixed);
        Some((spec.dtype, shape.or_else(declared)?))
    }

    pub fn run(&self, input: &[u8]) -> Result<Vec<u8>, Failure> {
        if self.options.describe {
            return Ok(json::describe(&self.model).into_bytes());
        }
        let request = Request::read(input, &self.model, &self.options, self.text.as_ref())?;
        self.check_task(&request)?;
        let signatures = request.signatures();
        let compiled = self.plan.as_ref().filter(|plan| plan.fits(&signatures));
        let mut outputs = match compiled.map(|plan| self.outputs(&request, plan)) {
            Some(Ok(outputs)) => outputs,
            Some(Err(failure)) if request.tokens.is_none() => return Err(failure),
            // A plan with a symbolic sequence length can fail where a static plan works.
            _ => {
                let exact = signatures.into_iter().map(|(dtype, shape)| (dtype, fixed(shape)));
                let source = model::read(&self.assets)?;
                self.outputs(&request, &Plan::new(&source, exact.collect())?)?
            }
        };
        let (id, tokens) = (request.id.as_ref(), request.tokens.as_ref());
        let count = tokens.map(|text| text.spans.len());
        let detections = self.detections(&request, &outputs)?;
        if let Some(found) = detections.or(self.entities(&request, &outputs)?) {
            let Options { top, threshold, .. } = self.options;
            let text = match top.is_some() || threshold.is_some() {
                true => format!("{found}\n"),
                // Clients may rely on the raw tensors.
                false => json::write(id, count, &outputs, Some(&found)),
            };
            return Ok(text.into_bytes());
        }
        if let Some(text) = self.top_classes(&request, &outputs)? {
            if !self.options.wants_tensors() {
                return Ok(text.into_bytes());
            }
        } else if let Some(tokens) = tokens
            && self.options.text.output != TextOutput::HiddenStates
        {
            outputs = embedding::pool(outputs, tokens, &self.embedder)?;
        }
        match self.options.output.or(request.format) {
            Some(Format::Npy) if outputs.len() == 1 => npy::write(&outputs[0].1),
            Some(Format::Npy | Format::Npz) => npz::write(&outputs),
            Some(Format::Json) | None => Ok(json::write(id, count, &outputs, None).into_bytes()),
        }
    }

    /// Rejects options that do not apply to the model's task.
    fn check_task(&self, request: &Request) -> Result<(), Failure> {
        let Options { top, softmax, threshold, .. } = self.options;
        match self.task {
            Task::ObjectDetection if softmax || (top.is_some() && request.viewport.is_none()) => {
                return Err(Failure::usage(
                    "this model detects objects, and does not classify the whole image; remove \
                     `top` and `softmax`",
                ));
            }
            Task::Other | Task::TextPairs if threshold.is_some() => {
                return Err(Failure::usage(
                    "`threshold` needs an object detection model; remove it",
                ));
            }
            Task::TextPairs if request.tokens.as_ref().is_some_and(|tokens| !tokens.is_pair) => {
                eprintln!("note: {}", task::PAIR_NOTE);
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the detections in an image, unless the output format is for tensors only.
    fn detections(
        &self,
        request: &Request,
        outputs: &[NamedTensor],
    ) -> Result<Option<String>, Failure> {
        let Options { top, threshold, .. } = self.options;
        let is_wanted = self.task == Task::ObjectDetection && !self.options.wants_tensors();
        match &request.viewport {
            Some(viewport) if is_wanted => {
                let top = top.unwrap_or(usize::MAX);
                detection::format(outputs, &self.labels, viewport, threshold, top)
            }
            _ => Ok(None),
        }
    }

    /// Returns the entities in a text, if the model classifies tokens. Other options than `top=1`
    /// ask for the scores of each token.
    fn entities(
        &self,
        request: &Request,
        outputs: &[NamedTensor],
    ) -> Result<Option<String>, Failure> {
        let Options { top, softmax, ref text, .. } = self.options;
        let is_wanted = top.is_none_or(|top| top == 1)
            && !(softmax || text.raw || text.output == TextOutput::HiddenStates)
            && !self.options.wants_tensors();
        let is_tagged = |logits: &&Tensor| logits.rank() == 3 && self.is_classified(logits);
        match (&request.tokens, classification::find_scores(outputs).filter(is_tagged)) {
            (Some(text), Some(logits)) if is_wanted && is_logits(outputs) && !text.is_pair => {
                classification::format_entities(logits, text, &self.labels).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Returns the top classes, if they are requested or the model is a classifier.
    fn top_classes(
        &self,
        request: &Request,
        outputs: &[NamedTensor],
    ) -> Result<Option<String>, Failure> {
        let Some(scores) = classification::find_scores(outputs) else { return Ok(None) };
        let is_text = request.tokens.is_some();
        // A token classifier has rank 3, and is excluded.
        let is_classified = match is_text {
            true => scores.rank() == 2 && (is_logits(outputs) || self.is_classified(scores)),
            false => request.format.is_none() && self.is_classified(scores),
        };
        let default_top = (self.options.softmax || is_classified).then_some(DEFAULT_TOP_K);
        let Some(top) = self.options.top.or(default_top) else { return Ok(None) };
        let function = match is_text && is_logits(outputs) && !self.options.text.raw {
            _ if self.options.softmax => ScoreFunction::Softmax,
            true => ScoreFunction::of(&self.config, classification::class_count(scores)),
            false => ScoreFunction::Identity,
        };
        classification::format_top_k(scores, top, function, &self.labels).map(Some)
    }

    /// Returns whether there is a score for each label.
    fn is_classified(&self, scores: &Tensor) -> bool {
        let classes = classification::class_count(scores);
        classes > 1 && classes == self.labels.len()
    }

    /// Runs the model, and returns the requested outputs with their names.
    fn outputs(&self, request: &Request, plan: &Plan) -> Result<Vec<NamedTensor>, Failure> {
        let mut runs = vec![];
        for row in 0..request.rows.unwrap_or(1) {
            let inputs = request.inputs(row);
            runs.push(plan.run(inputs.map_err(|error| Failure::Input(error.to_string()))?)?);
        }
        let mut outputs = vec![];
        for (index, spec) in self.model.outputs.iter().enumerate() {
            if !request.outputs.is_empty() && !request.outputs.contains(&spec.name) {
                continue;
            }
            let rows = runs.iter_mut().map(|run| std::mem::take(&mut run[index])).collect();
            outputs.push((spec.name.clone(), concatenate(rows, spec)?));
        }
        if outputs.is_empty() {
            let names: Vec<&str> =
                self.model.outputs.iter().map(|spec| spec.name.as_str()).collect();
            return Err(Failure::Input(format!(
                "the model has none of the outputs {:?}; it has {names:?}",
                request.outputs
            )));
        }
        Ok(outputs)
    }
}

fn fixed(shape: Vec<usize>) -> Vec<Dim> {
    shape.into_iter().map(Dim::Fixed).collect()
}

/// Returns whether the first output is the `logits` of a Transformers classifier.
fn is_logits(outputs: &[NamedTensor]) -> bool {
    outputs
        .first()
        .is_some_and(|(name, scores)| name == "logits" && classification::class_count(scores) > 1)
}

/// Concatenates the outputs of all rows, and casts them to the declared type: tract has a type of
/// its own for dimensions.
fn concatenate(mut rows: Vec<Tensor>, spec: &TensorSpec) -> Result<Tensor, Failure> {
    let is_row = |row: &Tensor| row.shape().first() == Some(&1);
    let tensor = match &rows[..] {
        [_] => Ok(rows.remove(0)),
        rows if rows.iter().all(is_row) => Tensor::stack_tensors(0, rows),
        _ => {
            return Err(Failure::Input(format!(
                "the output `{}` has no batch dimension; send one row per slice",
                spec.name
            )));
        }
    };
    let tensor = tensor.and_then(|tensor| match tensor.datum_type() == spec.dtype {
        true => Ok(tensor),
        false => Ok(tensor.cast_to_dt(spec.dtype)?.into_owned()),
    });
    tensor.map_err(|error| {
        Failure::Input(format!("cannot convert the output `{}`: {error}", spec.name))
    })
}
