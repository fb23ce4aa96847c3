//! Models whose answer is no class and no vector of one picture or text.

use std::path::Path;

use crate::model::{Declaration, settings};

/// Values of the metadata `task`, which the exporter of YOLO writes. Another one, `obb`, has boxes
/// that are turned.
const OBJECTS: [&str; 3] = ["detect", "segment", "pose"];

/// What a user should know about the answer to one text.
pub const PAIRS: &str = "models of this kind rate two texts together, such as a question and a \
     passage; write both into a file: {\"text\": \"...\", \"text_pair\": \"...\"}";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Purpose {
    /// A class, a vector, or anything else.
    Any,
    /// Finds objects in a picture, and their places.
    Objects,
    /// Rates how two texts belong together.
    Pairs,
}

impl Purpose {
    pub fn of(model: &Declaration, assets: &Path) -> Self {
        let config = settings(assets, "config");
        let classes = config["architectures"].as_array().into_iter().flatten();
        let mut classes = classes.filter_map(|class| class.as_str());
        let is_for = |class: &str, task: &str| class.contains(task);
        if model.metadata.get("task").is_some_and(|task| OBJECTS.contains(&task.as_str()))
            || classes.clone().any(|class| is_for(class, "ObjectDetection"))
        {
            return Self::Objects;
        }
        let labels = config["id2label"].as_object();
        let is_entailment = labels.is_some_and(|labels| {
            let mut names = labels.values().filter_map(|name| name.as_str());
            names.any(|name| name.to_lowercase().contains("entail"))
        });
        let has_one_score = labels.is_some_and(|labels| labels.len() == 1);
        let is_classifier = classes.any(|class| is_for(class, "ForSequenceClassification"));
        match is_entailment || (has_one_score && is_classifier) {
            true => Self::Pairs,
            false => Self::Any,
        }
    }
}
