//! Positions as rotations of queries and keys ("RoPE"), with the frequencies of Transformers.

use std::f32::consts::TAU;

use serde_json::Value;

use crate::config::Config;
use crate::failure::Failure;

/// The angle between two neighbours, for each pair of numbers of a head.
#[derive(Debug)]
pub struct Rotation {
    angles: Vec<f32>,
}

/// Sines and cosines of one position.
pub struct Turn(Vec<(f32, f32)>);

impl Rotation {
    pub fn read(config: &Config, head_width: usize) -> Result<Self, Failure> {
        // Newer files have all parameters in one place.
        let (new, old) = (config.value("rope_parameters"), config.value("rope_scaling"));
        let scaling = if new.is_object() { new } else { old };
        let number = |name: &str| scaling[name].as_f64().map(|number| number as f32);
        let base = number("rope_theta").unwrap_or_else(|| config.float("rope_theta", 10_000.0));
        let angles = (0..head_width / 2)
            .map(|pair| 1.0 / libm::powf(base, (2 * pair) as f32 / head_width as f32));
        let kind = [&scaling["rope_type"], &scaling["type"]].into_iter().find_map(Value::as_str);
        let angles = match kind.unwrap_or("default") {
            "default" => angles.collect(),
            "linear" => angles.map(|angle| angle / number("factor").unwrap_or(1.0)).collect(),
            "llama3" => {
                let wanted = ["factor", "low_freq_factor", "high_freq_factor"].map(number);
                let trained = number("original_max_position_embeddings");
                let ([Some(factor), Some(low), Some(high)], Some(trained)) = (wanted, trained)
                else {
                    return Err(Failure::Model(
                        "`rope_scaling` in `config.json` lacks a number of the type `llama3`"
                            .into(),
                    ));
                };
                angles.map(|angle| llama3(angle, factor, [low, high], trained)).collect()
            }
            other => {
                return Err(Failure::Model(format!(
                    "the model stretches its positions by `{other}`, which this program cannot do; \
                     take a model with `llama3`, `linear` or none in `rope_scaling`"
                )));
            }
        };
        Ok(Self { angles })
    }

    pub fn turn(&self, position: usize) -> Turn {
        let angles = self.angles.iter().map(|angle| position as f32 * angle);
        Turn(angles.map(|angle| (libm::sinf(angle), libm::cosf(angle))).collect())
    }
}

/// Slows the rotations down that never complete a turn in the texts of the training.
fn llama3(angle: f32, factor: f32, [low, high]: [f32; 2], trained: f32) -> f32 {
    let turns = trained * angle / TAU;
    match (turns - low) / (high - low) {
        share if share <= 0.0 => angle / factor,
        share if share >= 1.0 => angle,
        share => (1.0 - share) * angle / factor + share * angle,
    }
}

impl Turn {
    /// Turns each head of a row in place.
    pub fn apply(&self, heads: &mut [f32]) {
        for head in heads.chunks_exact_mut(2 * self.0.len()) {
            let (first, second) = head.split_at_mut(self.0.len());
            for ((a, b), (sin, cos)) in first.iter_mut().zip(second).zip(&self.0) {
                (*a, *b) = (*a * cos - *b * sin, *b * cos + *a * sin);
            }
        }
    }
}
