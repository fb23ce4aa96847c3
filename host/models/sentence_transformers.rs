//! The layers that sentence-transformers adds to a model: pooling, dense layers and normalization.

use std::path::{Component, Path, PathBuf};

use serde::Deserialize;

/// The list of the layers.
const MODULES: &str = "modules.json";

/// An entry of [`MODULES`].
#[derive(Deserialize)]
struct Layer {
    /// The class of the layer, such as `sentence_transformers.models.Dense`.
    #[serde(rename = "type", default)]
    class: String,
    /// The folder of the layer, or nothing.
    #[serde(default)]
    path: String,
}

impl Layer {
    /// Returns whether the layer has files of its own that a guest can read.
    fn has_files(&self) -> bool {
        let mut parts = Path::new(&self.path).components();
        let is_name = matches!((parts.next(), parts.next()), (Some(Component::Normal(_)), None));
        is_name && (self.class.ends_with(".Pooling") || self.class.ends_with(".Dense"))
    }
}

/// Returns the files of the layers, relative to `folder`, each with its name as an asset.
pub fn layer_files(folder: &Path) -> Vec<(String, String)> {
    let modules = std::fs::read(folder.join(MODULES)).unwrap_or_default();
    let modules = hf_settings::encoding::parse_json(&modules).unwrap_or_default();
    let layers: Vec<Layer> = serde_json::from_value(modules).unwrap_or_default();
    let files =
        layers.iter().filter(|layer| layer.has_files()).flat_map(|Layer { path, .. }| {
            [
                (path.clone(), format!("{path}/config.json")),
                (format!("{path}.safetensors"), format!("{path}/model.safetensors")),
            ]
        });
    files.collect()
}

/// Returns name and path of the list of layers and of their files, as far as `folder` has them.
pub fn assets(folder: &Path) -> impl Iterator<Item = (String, PathBuf)> {
    let files = [("modules".to_owned(), MODULES.to_owned())].into_iter().chain(layer_files(folder));
    files.map(|(name, file)| (name, folder.join(file))).filter(|(_, path)| path.is_file())
}
