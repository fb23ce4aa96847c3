//! Recognizes models that need special input or output handling.

use hf_model::config::Config;

use crate::model::ModelInfo;

/// Values of the metadata `task` in Ultralytics exports. Rotated boxes (`obb`) are not decoded.
const DETECTION_TASKS: [&str; 3] = ["detect", "segment", "pose"];

/// The note for a cross-encoder that gets a single text.
pub const PAIR_NOTE: &str = "this model scores a pair of texts, such as a query and a passage; \
     write both into a file: {\"text\": \"...\", \"text_pair\": \"...\"}";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Task {
    /// Classification, embedding or raw tensors.
    Other,
    ObjectDetection,
    /// A cross-encoder or an NLI model.
    TextPairs,
}

impl Task {
    pub fn of(model: &ModelInfo, config: &Config) -> Self {
        let classes = config.value("architectures").as_array().into_iter().flatten();
        let mut classes = classes.filter_map(|class| class.as_str());
        if model.metadata.get("task").is_some_and(|task| DETECTION_TASKS.contains(&task.as_str()))
            || classes.clone().any(|class| class.contains("ObjectDetection"))
        {
            return Self::ObjectDetection;
        }
        let labels = config.value("id2label").as_object();
        let is_entailment = labels.is_some_and(|labels| {
            let mut names = labels.values().filter_map(|name| name.as_str());
            names.any(|name| name.to_lowercase().contains("entail"))
        });
        let has_one_score = labels.is_some_and(|labels| labels.len() == 1);
        let is_classifier = classes.any(|class| class.contains("ForSequenceClassification"));
        match is_entailment || (has_one_score && is_classifier) {
            true => Self::TextPairs,
            false => Self::Other,
        }
    }
}
