//! Object detection: decodes the outputs of DETR and YOLO into labels, scores and bounding boxes.

use std::fmt::Write as _;

use runtime::Failure;
use serde_json::json;
use tract_onnx::prelude::*;

use crate::classification;
use crate::dtype::{self, NamedTensor};
use crate::image_input::Viewport;
use crate::labels::Labels;

/// Default confidence thresholds, as in Transformers and Ultralytics.
const DETR_THRESHOLD: f32 = 0.5;
const YOLO_THRESHOLD: f32 = 0.25;

/// Non-maximum suppression drops a box that overlaps a better one of its class by more than this.
const IOU_THRESHOLD: f32 = 0.7;

const DETECTIONS_MAX: usize = 300;

/// Coordinates of a box.
const BOX: usize = 4;

/// Columns of an end-to-end model, which needs no suppression: the corners, the score and the
/// class.
const END_TO_END_COLUMNS: usize = 6;

#[derive(Clone, Debug)]
struct Detection {
    class: usize,
    score: f32,
    /// Left, top, right and bottom, as fractions of the model's input.
    bbox: [f32; BOX],
}

/// Formats the detections as a JSON array, by descending score. Returns `None` if the layout of the
/// outputs is unknown.
pub fn format(
    outputs: &[NamedTensor],
    labels: &Labels,
    viewport: &Viewport,
    threshold: Option<f32>,
    top: usize,
) -> Result<Option<String>, Failure> {
    let named = |name: &str| outputs.iter().find(|(own, _)| own == name).map(|(_, tensor)| tensor);
    let mut detections = match (named("logits"), named("pred_boxes"), outputs) {
        (Some(scores), Some(boxes), _) => {
            decode_detr(scores, boxes, labels.len(), threshold.unwrap_or(DETR_THRESHOLD))
        }
        (_, _, [(_, output), ..]) => {
            let threshold = threshold.unwrap_or(YOLO_THRESHOLD);
            let Some(detections) = decode_yolo(output, labels.len(), viewport.size, threshold)
            else {
                return Ok(None);
            };
            detections
        }
        _ => return Ok(None),
    };
    detections.truncate(top.min(DETECTIONS_MAX));
    let names = labels.for_classes(labels.len())?;
    let mut text = String::from("[");
    for (rank, Detection { class, score, bbox }) in detections.into_iter().enumerate() {
        let comma = if rank > 0 { "," } else { "" };
        let label = json!(names.get(&class).cloned().unwrap_or_else(|| class.to_string()));
        let [left, top, right, bottom] = viewport.to_pixels(bbox);
        let _ = write!(
            text,
            "{comma}{{\"label\":{label},\"index\":{class},\"score\":{score:?},\
             \"box\":{{\"xmin\":{left},\"ymin\":{top},\"xmax\":{right},\"ymax\":{bottom}}}}}"
        );
    }
    text.push(']');
    Ok(Some(text))
}

/// Decodes DETR-style outputs: logits and a box for each query.
fn decode_detr(scores: &Tensor, boxes: &Tensor, labels: usize, threshold: f32) -> Vec<Detection> {
    let (boxes, classes) = (to_f32(boxes), classification::class_count(scores));
    // A class beyond the labels means "no object", and implies a softmax. Other models use a
    // sigmoid.
    let has_no_object_class = classes > labels;
    let mut detections = vec![];
    for (row, bbox) in to_f32(scores).chunks_exact(classes).zip(boxes.as_chunks().0) {
        let mut row = row.to_vec();
        if has_no_object_class {
            classification::softmax(&mut row);
            row.pop();
        } else {
            row.iter_mut().for_each(|score| *score = hf_model::scores::sigmoid(*score));
        }
        let confident = row.iter().copied().enumerate().filter(|(_, score)| *score > threshold);
        let bbox = corners(*bbox);
        let found = confident.map(|(class, score)| Detection { class, score, bbox });
        match has_no_object_class {
            true => detections.extend(found.max_by(|one, other| one.score.total_cmp(&other.score))),
            false => detections.extend(found),
        }
    }
    sorted(detections)
}

/// Decodes YOLO's output, whose boxes are in pixels of the model's input.
fn decode_yolo(
    output: &Tensor,
    labels: usize,
    (width, height): (u32, u32),
    threshold: f32,
) -> Option<Vec<Detection>> {
    let [1, rows, columns] = *output.shape() else { return None };
    let elements = to_f32(output);
    let size = [width, height, width, height].map(|coordinate| coordinate as f32);
    let relative = |bbox: [f32; BOX]| {
        let mut relative = bbox;
        relative.iter_mut().zip(size).for_each(|(coordinate, size)| *coordinate /= size);
        relative
    };
    if labels > 0 && rows >= BOX + labels && columns > rows {
        // One column for each anchor: the box, and then the class scores.
        let at = |row: usize, column: usize| elements[row * columns + column];
        let detection = |column: usize| {
            let scores = (0..labels).map(|class| (class, at(BOX + class, column)));
            let best = scores.max_by(|one, other| one.1.total_cmp(&other.1));
            let (class, score) = best.filter(|(_, score)| *score > threshold)?;
            let bbox = std::array::from_fn(|coordinate| at(coordinate, column));
            Some(Detection { class, score, bbox: corners(relative(bbox)) })
        };
        return Some(non_max_suppression(sorted((0..columns).filter_map(detection).collect())));
    }
    if columns != END_TO_END_COLUMNS {
        return None;
    }
    let detection = |row: &[f32; END_TO_END_COLUMNS]| {
        let [left, top, right, bottom, score, class] = *row;
        let bbox = relative([left, top, right, bottom]);
        (score > threshold).then_some(Detection { class: class as usize, score, bbox })
    };
    Some(sorted(elements.as_chunks().0.iter().filter_map(detection).collect()))
}

fn to_f32(tensor: &Tensor) -> Vec<f32> {
    let elements = tensor.cast_to::<f32>();
    elements.map(|elements| dtype::elements::<f32>(&elements).to_vec()).unwrap_or_default()
}

/// Converts a box from center, width and height to corners.
fn corners([x, y, width, height]: [f32; BOX]) -> [f32; BOX] {
    [x - width / 2.0, y - height / 2.0, x + width / 2.0, y + height / 2.0]
}

/// Sorts by descending score. The sort is stable.
fn sorted(mut detections: Vec<Detection>) -> Vec<Detection> {
    detections.sort_by(|one, other| other.score.total_cmp(&one.score));
    detections
}

/// Keeps the best of overlapping boxes. The input must be sorted.
fn non_max_suppression(detections: Vec<Detection>) -> Vec<Detection> {
    let mut kept: Vec<Detection> = vec![];
    for detection in detections {
        let is_same = |other: &Detection| {
            other.class == detection.class && iou(&other.bbox, &detection.bbox) > IOU_THRESHOLD
        };
        if kept.len() < DETECTIONS_MAX && !kept.iter().any(is_same) {
            kept.push(detection);
        }
    }
    kept
}

/// Returns the intersection over union.
fn iou(one: &[f32; BOX], other: &[f32; BOX]) -> f32 {
    let area =
        |[left, top, right, bottom]: [f32; BOX]| (right - left).max(0.0) * (bottom - top).max(0.0);
    let intersection = area([
        one[0].max(other[0]),
        one[1].max(other[1]),
        one[2].min(other[2]),
        one[3].min(other[3]),
    ]);
    intersection / (area(*one) + area(*other) - intersection).max(f32::MIN_POSITIVE)
}
