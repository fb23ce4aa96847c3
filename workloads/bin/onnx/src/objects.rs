//! Objects in a picture, from the outputs of a detector: their names, scores and boxes.

use std::fmt::Write as _;

use serde_json::json;
use tract_onnx::prelude::*;

use crate::answer;
use crate::failure::Failure;
use crate::labels::Labels;
use crate::number;
use crate::picture::View;

/// Least scores of an object, as Transformers and Ultralytics have them.
const LEAST_OF_QUERY: f32 = 0.5;
const LEAST_OF_GRID: f32 = 0.25;

/// Two boxes of a class with more in common than this show one object. Their common area is divided
/// by the area of both.
const SAME_OBJECT: f32 = 0.7;

/// Most objects of a picture.
const OBJECTS_MAX: usize = 300;

/// Numbers of a box in an output.
const BOX: usize = 4;

/// Numbers of an object that a model has chosen itself: its corners, score and class.
const CHOSEN: usize = 6;

#[derive(Clone, Debug)]
struct Object {
    class: usize,
    score: f32,
    /// Left, top, right and bottom, as parts of what the model sees.
    sides: [f32; BOX],
}

/// Writes a list of the objects, the surest first. Returns `None` if the outputs have no form that
/// is known.
pub fn found(
    outputs: &[(String, Tensor)],
    labels: &Labels,
    view: &View,
    least: Option<f32>,
    top: usize,
) -> Result<Option<String>, Failure> {
    let named = |name: &str| outputs.iter().find(|(own, _)| own == name).map(|(_, tensor)| tensor);
    let mut objects = match (named("logits"), named("pred_boxes"), outputs) {
        (Some(scores), Some(boxes), _) => {
            of_queries(scores, boxes, labels.len(), least.unwrap_or(LEAST_OF_QUERY))
        }
        (_, _, [(_, output), ..]) => {
            let least = least.unwrap_or(LEAST_OF_GRID);
            let Some(objects) = of_grid(output, labels.len(), view.size, least) else {
                return Ok(None);
            };
            objects
        }
        _ => return Ok(None),
    };
    objects.truncate(top.min(OBJECTS_MAX));
    let names = labels.of_classes(labels.len())?;
    let mut text = String::from("[");
    for (place, Object { class, score, sides }) in objects.into_iter().enumerate() {
        let comma = if place > 0 { "," } else { "" };
        let label = json!(names.get(&class).cloned().unwrap_or_else(|| class.to_string()));
        let [left, top, right, bottom] = view.in_picture(sides);
        let _ = write!(
            text,
            "{comma}{{\"label\":{label},\"index\":{class},\"score\":{score:?},\
             \"box\":{{\"xmin\":{left},\"ymin\":{top},\"xmax\":{right},\"ymax\":{bottom}}}}}"
        );
    }
    text.push(']');
    Ok(Some(text))
}

/// Reads the outputs of DETR and its relatives: a row of scores for each query, and its box.
fn of_queries(scores: &Tensor, boxes: &Tensor, labels: usize, least: f32) -> Vec<Object> {
    let (boxes, classes) = (numbers(boxes), answer::count(scores));
    // A class more than the names stands for no object: then one class of a query is true. Other
    // models rate each class alone.
    let has_none = classes > labels;
    let mut objects = vec![];
    for (row, sides) in numbers(scores).chunks_exact(classes).zip(boxes.as_chunks().0) {
        let mut row = row.to_vec();
        if has_none {
            answer::into_probabilities(&mut row);
            row.pop();
        } else {
            row.iter_mut().for_each(|score| *score = answer::sigmoid(*score));
        }
        let sure = row.iter().copied().enumerate().filter(|(_, score)| *score > least);
        let sides = corners(*sides);
        let found = sure.map(|(class, score)| Object { class, score, sides });
        match has_none {
            true => objects.extend(found.max_by(|one, other| one.score.total_cmp(&other.score))),
            false => objects.extend(found),
        }
    }
    sorted(objects)
}

/// Reads the output of YOLO, whose boxes are in pixels of what the model sees.
fn of_grid(
    output: &Tensor,
    labels: usize,
    (width, height): (u32, u32),
    least: f32,
) -> Option<Vec<Object>> {
    let [1, rows, columns] = *output.shape() else { return None };
    let numbers = numbers(output);
    let size = [width, height, width, height].map(|side| side as f32);
    let relative = |sides: [f32; BOX]| {
        let mut relative = sides;
        relative.iter_mut().zip(size).for_each(|(side, size)| *side /= size);
        relative
    };
    if labels > 0 && rows >= BOX + labels && columns > rows {
        // A column for each place: the box, and then a score for each class.
        let at = |row: usize, column: usize| numbers[row * columns + column];
        let object = |column: usize| {
            let scores = (0..labels).map(|class| (class, at(BOX + class, column)));
            let best = scores.max_by(|one, other| one.1.total_cmp(&other.1));
            let (class, score) = best.filter(|(_, score)| *score > least)?;
            let sides = std::array::from_fn(|side| at(side, column));
            Some(Object { class, score, sides: corners(relative(sides)) })
        };
        return Some(distinct(sorted((0..columns).filter_map(object).collect())));
    }
    if columns != CHOSEN {
        return None;
    }
    let object = |row: &[f32; CHOSEN]| {
        let [left, top, right, bottom, score, class] = *row;
        let sides = relative([left, top, right, bottom]);
        (score > least).then_some(Object { class: class as usize, score, sides })
    };
    Some(sorted(numbers.as_chunks().0.iter().filter_map(object).collect()))
}

fn numbers(tensor: &Tensor) -> Vec<f32> {
    let numbers = tensor.cast_to::<f32>();
    numbers.map(|numbers| number::numbers::<f32>(&numbers).to_vec()).unwrap_or_default()
}

/// Returns the sides of a box that is given by its middle, width and height.
fn corners([x, y, width, height]: [f32; BOX]) -> [f32; BOX] {
    [x - width / 2.0, y - height / 2.0, x + width / 2.0, y + height / 2.0]
}

/// Sorts the surest object to the front. Of equal ones, the first stays first.
fn sorted(mut objects: Vec<Object>) -> Vec<Object> {
    objects.sort_by(|one, other| other.score.total_cmp(&one.score));
    objects
}

/// Keeps the surest of the boxes that show the same object.
fn distinct(objects: Vec<Object>) -> Vec<Object> {
    let mut kept: Vec<Object> = vec![];
    for object in objects {
        let is_same = |other: &Object| {
            other.class == object.class && common_part(&other.sides, &object.sides) > SAME_OBJECT
        };
        if kept.len() < OBJECTS_MAX && !kept.iter().any(is_same) {
            kept.push(object);
        }
    }
    kept
}

/// Returns the common area of two boxes, divided by the area of both together.
fn common_part(one: &[f32; BOX], other: &[f32; BOX]) -> f32 {
    let area =
        |[left, top, right, bottom]: [f32; BOX]| (right - left).max(0.0) * (bottom - top).max(0.0);
    let common = area([
        one[0].max(other[0]),
        one[1].max(other[1]),
        one[2].min(other[2]),
        one[3].min(other[3]),
    ]);
    common / (area(*one) + area(*other) - common).max(f32::MIN_POSITIVE)
}
