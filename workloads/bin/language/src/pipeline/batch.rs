//! Batch inference on the rows of a table. Each row has one text or a pair.

use runtime::Failure;

use super::classification::{Prediction, SequenceClassifier};
use super::embedding::{self, SentenceEncoder};
use super::{Head, Pipeline};

impl Pipeline {
    /// Returns the names of the output columns for this number of input columns.
    pub fn columns(&self, texts: usize) -> Result<Vec<String>, Failure> {
        let (accepted, columns) = match &self.head {
            Head::Classification(classes) if classes.has_labels() => {
                (1..=2, vec!["label", "score"])
            }
            Head::Classification(_) => (1..=2, vec!["score"]),
            Head::TokenClassification(classifier) if texts == 1 => {
                return Ok(classifier.entity_types());
            }
            Head::TokenClassification(_) => (1..=1, vec![]),
            Head::QuestionAnswering(_) => (2..=2, vec!["answer", "score"]),
            Head::FeatureExtraction(_) => (1..=1, vec!["vector"]),
        };
        if !accepted.contains(&texts) {
            return Err(Failure::Usage(format!(
                "this model takes {} to {} input columns, but got {texts}; select them with \
                 `column=`, for example column=question column=context",
                accepted.start(),
                accepted.end()
            )));
        }
        Ok(columns.into_iter().map(String::from).collect())
    }

    /// Returns the cells of [`Self::columns`] for each row.
    pub fn cells(&self, rows: &[&[&str]]) -> Vec<Result<Vec<String>, Failure>> {
        match &self.head {
            Head::Classification(classifier) if classifier.uses_model_labels() => {
                let cells =
                    |rows: Vec<f32>| cells_of(classifier, &classifier.classify(&rows, Some(1)));
                self.encode_batch(rows).into_iter().map(|rows| rows.map(cells)).collect()
            }
            Head::FeatureExtraction(encoder) => {
                let embeddings = self.embed(encoder, rows).into_iter();
                embeddings.map(|row| row.map(embedding::to_cells)).collect()
            }
            _ => rows.iter().map(|texts| self.cells_of_row(texts)).collect(),
        }
    }

    fn cells_of_row(&self, texts: &[&str]) -> Result<Vec<String>, Failure> {
        let (text, pair) = (texts[0], texts.get(1).copied());
        Ok(match &self.head {
            Head::Classification(classifier) => {
                cells_of(classifier, &classifier.predict(self, text, pair, Some(1))?)
            }
            Head::TokenClassification(classifier) => {
                let entities = classifier.predict(self, text)?;
                let of_type = |entity_type: &String| {
                    let entities = entities.iter().filter(|entity| entity.label == entity_type);
                    entities.map(|entity| entity.text(text)).collect::<Vec<_>>().join("; ")
                };
                classifier.entity_types().iter().map(of_type).collect()
            }
            Head::QuestionAnswering(extractor) => {
                let span = extractor.predict(self, text, pair.unwrap_or_default())?;
                vec![span.text, span.score.to_string()]
            }
            Head::FeatureExtraction(_) => vec![],
        })
    }

    /// Returns all embeddings as one .npy file.
    pub fn embedding_matrix(&self, rows: &[Option<Vec<&str>>]) -> Result<Vec<u8>, Failure> {
        let Head::FeatureExtraction(encoder) = &self.head else { return Ok(vec![]) };
        let inputs: Vec<&[&str]> = rows.iter().flatten().map(Vec::as_slice).collect();
        embedding::to_matrix(rows, self.embed(encoder, &inputs).into_iter(), encoder.dimension)
    }

    /// Returns the embedding of each row's text.
    fn embed(&self, encoder: &SentenceEncoder, rows: &[&[&str]]) -> Vec<Result<Vec<f32>, Failure>> {
        let embed = |hidden: Vec<f32>| encoder.embed(self, &hidden);
        self.encode_batch(rows).into_iter().map(|hidden| hidden.and_then(embed)).collect()
    }

    /// Returns the hidden states of the first window of each row.
    fn encode_batch(&self, rows: &[&[&str]]) -> Vec<Result<Vec<f32>, Failure>> {
        let (mut windows, mut outcomes) = (vec![], vec![]);
        for texts in rows {
            let tokenized = self.tokenize(texts[0], texts.get(1).copied());
            outcomes.push(tokenized.map(|all| windows.extend(all.into_iter().take(1))));
        }
        let mut outputs = self.bert.hidden_states(&windows).into_iter();
        let mut next = |()| outputs.next().unwrap_or_default();
        outcomes.into_iter().map(|outcome| outcome.map(&mut next)).collect()
    }
}

fn cells_of(classifier: &SequenceClassifier, best: &[Prediction<'_>]) -> Vec<String> {
    let cells = |prediction: &Prediction| match classifier.has_labels() {
        true => vec![prediction.label.to_string(), prediction.score.to_string()],
        false => vec![prediction.score.to_string()],
    };
    best.first().map(cells).unwrap_or_default()
}
