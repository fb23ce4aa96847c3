//! The keys of a GGUF file in the namespace of its architecture.

use runtime::Failure;
use serde::de::DeserializeOwned;

use crate::gguf::{Gguf, Metadata};

use super::rope::{Rope, Yarn};

/// Upper bound of any size, as in `config.json`.
const COUNT_MAX: usize = 1 << 24;

pub const DEFAULT_ROPE_BASE: f64 = 10_000.0;
pub const ORIGINAL_CONTEXT_LENGTH: &str = "rope.scaling.original_context_length";

pub struct Hyperparameters<'a>(pub &'a mut Gguf);

#[derive(Clone, Copy, PartialEq)]
enum RopeScaling {
    None,
    Linear,
    Yarn,
}

impl Hyperparameters<'_> {
    /// Returns the scaled RoPE. The context length is the one before scaling.
    pub fn rope(&mut self, base: f64, dims: usize, context_length: usize) -> Result<Rope, Failure> {
        let kinds = [
            ("none", RopeScaling::None),
            ("linear longrope", RopeScaling::Linear),
            ("yarn", RopeScaling::Yarn),
        ];
        let key = self.key("rope.scaling.type");
        let scaling = self.0.metadata.take_choice(&key, &kinds)?.unwrap_or(RopeScaling::Linear);
        let factor = self.take::<f64>("rope.scaling.factor")?.or(self.take("rope.scale_linear")?);
        let factor = factor.filter(|factor| *factor != 0.0).unwrap_or(1.0);
        let mut rope = Rope::new(base, dims);
        match scaling {
            RopeScaling::None => {}
            RopeScaling::Linear => rope.frequencies.iter_mut().for_each(|it| *it /= factor),
            RopeScaling::Yarn => {
                rope = Rope::with_yarn(base, dims, &self.yarn(factor, context_length)?);
            }
        }
        rope.scale *= self.take("rope.scaling.attn_factor")?.unwrap_or(1.0);
        self.divide_frequencies(rope, "rope_freqs.weight")
    }

    fn yarn(&mut self, factor: f64, original_context_length: usize) -> Result<Yarn, Failure> {
        self.take_if("rope.scaling.yarn_ext_factor", |factor: &f64| *factor == 1.0)?;
        let is_positive = |turns: &f64| *turns > 0.0;
        Ok(Yarn {
            factor,
            original_context_length,
            beta_fast: self.take_if("rope.scaling.yarn_beta_fast", is_positive)?.unwrap_or(32.0),
            beta_slow: self.take_if("rope.scaling.yarn_beta_slow", is_positive)?.unwrap_or(1.0),
            truncates: self.take("rope.scaling.yarn_truncate")?.unwrap_or(true),
            log_multiplier: self.take("rope.scaling.yarn_log_multiplier")?.unwrap_or_default(),
        })
    }

    /// Divides each frequency by its element of a tensor, if the model has that.
    pub fn divide_frequencies(&mut self, mut rope: Rope, name: &str) -> Result<Rope, Failure> {
        if self.0.tensors.contains(name) {
            // Gemma 4 stops a pair with a divisor that no value of a graph may have.
            let divisors = self.0.tensors.take_floats(name, rope.frequencies.len())?;
            let pairs = rope.frequencies.iter_mut().zip(divisors);
            pairs.for_each(|(frequency, divisor)| *frequency /= f64::from(divisor));
        }
        Ok(rope)
    }

    /// Returns a number for each layer, from a list or from one number for all.
    pub fn per_layer(&mut self, name: &str, layers: usize) -> Result<Option<Vec<usize>>, Failure> {
        match self.list(name, layers)? {
            None => Ok(self.size(name)?.map(|size| vec![size; layers])),
            list => Ok(list),
        }
    }

    /// Takes a key if it is a list, which must have a size or a boolean for each layer.
    pub fn list(&mut self, name: &str, layers: usize) -> Result<Option<Vec<usize>>, Failure> {
        let is_size = |it: &f64| it.fract() == 0.0 && (0.0..=COUNT_MAX as f64).contains(it);
        let is_valid = |list: &[f64]| list.len() == layers && list.iter().all(is_size);
        let key = self.key(name);
        let list = self.0.metadata.take_if_list(&key, is_valid)?;
        Ok(list.map(|list| list.into_iter().map(|size| size as usize).collect()))
    }

    pub fn count(&mut self, name: &str) -> Result<usize, Failure> {
        self.optional_count(name)?.ok_or_else(|| self.missing(name))
    }

    pub fn optional_count(&mut self, name: &str) -> Result<Option<usize>, Failure> {
        self.take_if(name, |count| (1..=COUNT_MAX).contains(count))
    }

    /// Takes a count for which 0 is the same as no key.
    pub fn size(&mut self, name: &str) -> Result<Option<usize>, Failure> {
        Ok(self.take_if(name, |size| *size <= COUNT_MAX)?.filter(|size| *size > 0))
    }

    /// Takes a factor for which 0 is the same as no key.
    pub fn factor(&mut self, name: &str) -> Result<Option<f32>, Failure> {
        Ok(self.take(name)?.filter(|factor| *factor != 0.0))
    }

    pub fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, Failure> {
        self.take_if(name, |_| true)
    }

    pub fn take_if<T: DeserializeOwned>(
        &mut self,
        name: &str,
        is_supported: impl FnOnce(&T) -> bool,
    ) -> Result<Option<T>, Failure> {
        let key = self.key(name);
        self.0.metadata.take_if(&key, is_supported)
    }

    pub fn missing(&self, name: &str) -> Failure {
        Metadata::missing(&self.key(name))
    }

    pub fn key(&self, name: &str) -> String {
        format!("{}.{name}", self.0.architecture)
    }
}
