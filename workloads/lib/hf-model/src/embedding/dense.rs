//! The `Dense` module: a linear layer with an activation, stored in a folder of its own.

use std::path::Path;

use runtime::Failure;

use crate::assets;
use crate::checkpoint::Checkpoint;
use crate::scores::sigmoid;

const WEIGHT: &str = "linear.weight";
const BIAS: &str = "linear.bias";

#[derive(Debug)]
pub struct Dense {
    /// One row for each output.
    weight: Vec<f32>,
    bias: Vec<f32>,
    in_features: usize,
    activation: fn(f32) -> f32,
}

impl Dense {
    /// Loads the assets `FOLDER` (its `config.json`) and `FOLDER.safetensors`.
    pub fn load(assets: &Path, folder: &str) -> Result<Self, Failure> {
        let unusable = |reason: &str| {
            Failure::Usage(format!("the embedding needs the Dense module `{folder}`, but {reason}"))
        };
        let config = assets::json(assets, folder)?;
        let class = config["activation_function"].as_str().unwrap_or("Tanh");
        let activation = match class.rsplit('.').next().unwrap_or_default() {
            "Tanh" => f32::tanh,
            "Identity" => |x| x,
            "ReLU" => |x: f32| x.max(0.0),
            "Sigmoid" => sigmoid,
            _ => return Err(unusable(&format!("its activation `{class}` is not supported"))),
        };
        let path = assets.join(format!("{folder}.safetensors"));
        if !path.is_file() {
            let remedy = format!("download `{folder}/model.safetensors`");
            return Err(unusable(&format!("its weights are missing: {remedy}")));
        }
        let read = || {
            let checkpoint = Checkpoint::open_files(&[path])?;
            let rows = checkpoint.rows(WEIGHT)?;
            let in_features = checkpoint.elements(WEIGHT)? / rows.max(1);
            let weight = checkpoint.read(WEIGHT, [rows, in_features])?;
            let bias = match checkpoint.contains(BIAS) {
                true => checkpoint.read(BIAS, [1, rows])?,
                false => vec![0.0; rows],
            };
            Ok(Self { weight, bias, in_features, activation })
        };
        read().map_err(|failure: Failure| unusable(&failure.to_string()))
    }

    /// Returns the dimension of the output, or fails if the input's dimension does not fit.
    pub fn out_features(&self, dimension: usize) -> Result<usize, Failure> {
        if dimension != self.in_features {
            return Err(Failure::Input(format!(
                "a Dense module takes {} features, but the embedding has {dimension}",
                self.in_features
            )));
        }
        Ok(self.bias.len())
    }

    pub fn forward(&self, input: &[f32]) -> Result<Vec<f32>, Failure> {
        self.out_features(input.len())?;
        let output = |(row, bias): (&[f32], &f32)| {
            let dot: f32 = row.iter().zip(input).map(|(weight, x)| weight * x).sum();
            (self.activation)(dot + bias)
        };
        Ok(self.weight.chunks_exact(self.in_features).zip(&self.bias).map(output).collect())
    }
}
