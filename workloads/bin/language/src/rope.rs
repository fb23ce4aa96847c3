//! Rotary position embeddings (RoPE), with the frequencies of Transformers.

use std::f32::consts::TAU;

use hf_model::config::Config;
use runtime::Failure;
use serde_json::Value;

/// The inverse frequency of each pair of dimensions in a head.
#[derive(Debug)]
pub struct Rope {
    inv_freq: Vec<f32>,
}

/// Sines and cosines for one position.
pub struct RopeAngles(Vec<(f32, f32)>);

impl Rope {
    pub fn load(config: &Config, head_dim: usize) -> Result<Self, Failure> {
        // Transformers 5 writes all parameters to `rope_parameters`.
        let (new, old) = (config.value("rope_parameters"), config.value("rope_scaling"));
        let scaling = if new.is_object() { new } else { old };
        let parameter = |name: &str| scaling[name].as_f64().map(|parameter| parameter as f32);
        let base = parameter("rope_theta").unwrap_or_else(|| config.float("rope_theta", 10_000.0));
        let inv_freq = (0..head_dim / 2)
            .map(|pair| 1.0 / libm::powf(base, (2 * pair) as f32 / head_dim as f32));
        let kind = [&scaling["rope_type"], &scaling["type"]].into_iter().find_map(Value::as_str);
        let inv_freq = match kind.unwrap_or("default") {
            "default" => inv_freq.collect(),
            "linear" => {
                inv_freq.map(|frequency| frequency / parameter("factor").unwrap_or(1.0)).collect()
            }
            "llama3" => {
                let factors = ["factor", "low_freq_factor", "high_freq_factor"].map(parameter);
                let original_context = parameter("original_max_position_embeddings");
                let ([Some(factor), Some(low), Some(high)], Some(original_context)) =
                    (factors, original_context)
                else {
                    return Err(Failure::input(
                        "`config.json`: `rope_scaling` of the type `llama3` lacks a parameter",
                    ));
                };
                inv_freq
                    .map(|frequency| llama3(frequency, factor, [low, high], original_context))
                    .collect()
            }
            other => {
                return Err(Failure::Input(format!(
                    "`config.json`: the RoPE scaling `{other}` is not supported; use a model \
                     with `llama3`, `linear` or no `rope_scaling`"
                )));
            }
        };
        Ok(Self { inv_freq })
    }

    pub fn at(&self, position: usize) -> RopeAngles {
        let angles = self.inv_freq.iter().map(|frequency| position as f32 * frequency);
        RopeAngles(angles.map(|angle| (libm::sinf(angle), libm::cosf(angle))).collect())
    }
}

/// Scales down the frequencies whose wavelength exceeds the original context length.
fn llama3(frequency: f32, factor: f32, [low, high]: [f32; 2], original_context: f32) -> f32 {
    let rotations = original_context * frequency / TAU;
    match (rotations - low) / (high - low) {
        smooth if smooth <= 0.0 => frequency / factor,
        smooth if smooth >= 1.0 => frequency,
        smooth => (1.0 - smooth) * frequency / factor + smooth * frequency,
    }
}

impl RopeAngles {
    /// Rotates each head in place.
    pub fn apply(&self, heads: &mut [f32]) {
        for head in heads.chunks_exact_mut(2 * self.0.len()) {
            let (first, second) = head.split_at_mut(self.0.len());
            for ((a, b), (sin, cos)) in first.iter_mut().zip(second).zip(&self.0) {
                (*a, *b) = (*a * cos - *b * sin, *b * cos + *a * sin);
            }
        }
    }
}
