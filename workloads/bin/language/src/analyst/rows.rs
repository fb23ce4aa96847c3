//! Rows of a table: each has one text or two, and gets cells with the answer.

use serde_json::Value;

use crate::failure::Failure;

use super::classes::{Class, Classifier};
use super::vector::{self, Pooling};
use super::{Analyst, Task, number};

impl Analyst {
    /// Returns the names of the columns that a table gets, whose rows have so many texts.
    pub fn columns(&self, texts: usize) -> Result<Vec<String>, Failure> {
        let (fits, columns) = match &self.task {
            Task::Classes(classes) if classes.has_labels() => (1..=2, vec!["label", "score"]),
            Task::Classes(_) => (1..=2, vec!["score"]),
            Task::Names(namer) if texts == 1 => return Ok(namer.kinds()),
            Task::Names(_) => (1..=1, vec![]),
            Task::Passage(_) => (2..=2, vec!["answer", "score"]),
            Task::Vector(_) => (1..=1, vec!["vector"]),
        };
        if !fits.contains(&texts) {
            return Err(Failure::Request(format!(
                "this model is asked with {} to {} columns, and not {texts}; name those with its \
                 texts, such as column=question column=context",
                fits.start(),
                fits.end()
            )));
        }
        Ok(columns.into_iter().map(String::from).collect())
    }

    /// Returns the cells for [`Self::columns`] of each row.
    pub fn cells(&self, rows: &[&[&str]]) -> Vec<Result<Vec<String>, Failure>> {
        match &self.task {
            Task::Classes(classifier) if classifier.has_own_classes() => {
                let cells =
                    |rows: Vec<f32>| cells_of(classifier, &classifier.classes(&rows, Some(1)));
                self.first_parts(rows).into_iter().map(|rows| rows.map(cells)).collect()
            }
            Task::Vector(pooling) => {
                let cells = |vector: Vec<f32>| {
                    vec![Value::Array(vector.into_iter().map(number).collect()).to_string()]
                };
                self.pooled(*pooling, rows).into_iter().map(|vector| vector.map(cells)).collect()
            }
            _ => rows.iter().map(|texts| self.cells_of_row(texts)).collect(),
        }
    }

    fn cells_of_row(&self, texts: &[&str]) -> Result<Vec<String>, Failure> {
        let (text, other) = (texts[0], texts.get(1).copied());
        Ok(match &self.task {
            Task::Classes(classifier) => {
                cells_of(classifier, &classifier.find(self, text, other, Some(1))?)
            }
            Task::Names(namer) => {
                let names = namer.find(self, text)?;
                let of_kind = |kind: &String| {
                    let names = names.iter().filter(|name| name.label == kind);
                    names.map(|name| name.text(text)).collect::<Vec<_>>().join("; ")
                };
                namer.kinds().iter().map(of_kind).collect()
            }
            Task::Passage(finder) => {
                let passage = finder.find(self, text, other.unwrap_or_default())?;
                vec![passage.text, passage.score.to_string()]
            }
            Task::Vector(_) => vec![],
        })
    }

    /// Writes the vectors of all texts as one file of numpy. A row without a text has no numbers.
    pub fn matrix(&self, rows: &[Option<Vec<&str>>]) -> Result<Vec<u8>, Failure> {
        let Task::Vector(pooling) = self.task else { return Ok(vec![]) };
        let asked: Vec<&[&str]> = rows.iter().flatten().map(Vec::as_slice).collect();
        let mut vectors = self.pooled(pooling, &asked).into_iter();
        let mut numbers = Vec::with_capacity(rows.len() * self.reader.width);
        for row in rows {
            match row.as_ref().and_then(|_| vectors.next()) {
                Some(vector) => numbers.extend(vector?),
                None => numbers.extend(std::iter::repeat_n(f32::NAN, self.reader.width)),
            }
        }
        Ok(vector::in_npy(&numbers, rows.len()))
    }

    /// Returns the vector of each row's first text.
    fn pooled(&self, pooling: Pooling, rows: &[&[&str]]) -> Vec<Result<Vec<f32>, Failure>> {
        let pool = |rows: Vec<f32>| pooling.apply(&rows, self.reader.width);
        self.first_parts(rows).into_iter().map(|rows| rows.map(pool)).collect()
    }

    /// Returns the rows of all tokens in the first part of each row's texts.
    fn first_parts(&self, rows: &[&[&str]]) -> Vec<Result<Vec<f32>, Failure>> {
        let (mut parts, mut outcomes) = (vec![], vec![]);
        for texts in rows {
            let found = self.parts(texts[0], texts.get(1).copied());
            outcomes.push(found.map(|found| parts.extend(found.into_iter().take(1))));
        }
        let mut vectors = self.reader.vectors(&parts).into_iter();
        let mut next = |()| vectors.next().unwrap_or_default();
        outcomes.into_iter().map(|outcome| outcome.map(&mut next)).collect()
    }
}

fn cells_of(classifier: &Classifier, best: &[Class<'_>]) -> Vec<String> {
    let cells = |class: &Class| match classifier.has_labels() {
        true => vec![class.label.to_string(), class.score.to_string()],
        false => vec![class.score.to_string()],
    };
    best.first().map(cells).unwrap_or_default()
}
