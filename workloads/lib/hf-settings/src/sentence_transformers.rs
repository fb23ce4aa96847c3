//! The keys of the files that sentence-transformers adds to a model.

use crate::config::SCORE_ACTIVATIONS;
use crate::files::{JsonFile, ModelFiles, Unsupported};
use crate::keys::Keys;

/// `config_sentence_transformers.json`.
pub const MODEL: Keys = Keys {
    implemented: "prompts default_prompt_name truncate_dim",
    harmless: "__version__ similarity_fn_name keep_in_fp32_modules",
    limited: &[
        ("model_type", "SentenceTransformer CrossEncoder"),
        ("activation_fn", SCORE_ACTIVATIONS),
    ],
};

/// `sentence_bert_config.json`.
pub const TRANSFORMER: Keys = Keys {
    implemented: "max_seq_length do_lower_case",
    harmless: "modality_config unpad_inputs backend",
    limited: &[
        ("transformer_task", "feature-extraction sequence-classification"),
        ("module_output_name", "token_embeddings scores"),
    ],
};

/// The entry for text in `modality_config`.
pub const TEXT_MODALITY: Keys = Keys {
    implemented: "",
    harmless: "",
    limited: &[("method", "forward"), ("method_output_name", "last_hidden_state logits")],
};

/// An entry of `modules.json`.
pub const MODULE: Keys = Keys {
    implemented: "path",
    harmless: "idx name",
    limited: &[("type", "*.Transformer *.Pooling *.Dense *.Normalize *.Dropout")],
};

pub const POOLING: Keys = Keys {
    implemented: "pooling_mode pooling_mode_cls_token pooling_mode_max_tokens \
        pooling_mode_mean_tokens pooling_mode_mean_sqrt_len_tokens \
        pooling_mode_weightedmean_tokens pooling_mode_lasttoken include_prompt",
    harmless: "word_embedding_dimension embedding_dimension",
    limited: &[],
};

/// The weights show the sizes and the bias.
pub const DENSE: Keys = Keys {
    implemented: "",
    harmless: "in_features out_features bias",
    limited: &[
        ("activation_function", "*Tanh *Identity *.ReLU *.Sigmoid"),
        ("module_input_name", "sentence_embedding"),
        ("module_output_name", "sentence_embedding"),
        ("use_residual", "false"),
    ],
};

/// Checks the files that determine an embedding, for a model in any format.
pub fn check(files: &dyn ModelFiles) -> Result<(), Unsupported> {
    JsonFile::read(files, "config_sentence_transformers")?.check(&[MODEL])?;
    let transformer = JsonFile::read(files, "sentence_bert_config")?;
    transformer.check(&[TRANSFORMER])?;
    transformer.check_part(&transformer.json["modality_config"]["text"], &[TEXT_MODALITY])?;
    JsonFile::read_as(files, "pooling", "1_Pooling/config.json".into())?.check(&[POOLING])?;
    let modules = JsonFile::read(files, "modules")?;
    for module in modules.json.as_array().into_iter().flatten() {
        modules.check_part(module, &[MODULE])?;
        let keys = match module["type"].as_str().and_then(|class| class.rsplit('.').next()) {
            Some("Pooling") => POOLING,
            Some("Dense") => DENSE,
            _ => continue,
        };
        let folder = module["path"].as_str().unwrap_or_default();
        JsonFile::read_as(files, folder, format!("{folder}/config.json"))?.check(&[keys])?;
    }
    Ok(())
}

/// Returns whether `modules.json` makes the model an embedding model.
pub fn has_pooling(files: &dyn ModelFiles) -> Result<bool, Unsupported> {
    let modules = JsonFile::read(files, "modules")?.json;
    let mut classes = modules.as_array().into_iter().flatten().filter_map(|it| it["type"].as_str());
    Ok(classes.any(|class| class.ends_with(".Pooling")))
}
