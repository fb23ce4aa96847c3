//! Names for the assets of an ONNX model with external data. The model finds its weights by file
//! name; without such a model the guest finds all assets by index, and the job has no names.

use std::collections::BTreeSet;

use compute_primitives::settings::is_asset_name;
use compute_proof::ASSETS_MAX;
use memchr::memmem::find_iter;

/// Start of the entry by which an ONNX model names a file with weights: `StringStringEntryProto` of
/// `onnx.proto`, with the key `location`. The length of the name follows.
const LOCATION: &[u8] = b"\x0a\x08location\x12";

/// Bytes at the start of a file that show whether it is text.
const START_BYTES: usize = 64 << 10;

/// A file of a multipart form.
#[derive(Clone, Copy)]
pub struct UploadedFile<'a> {
    pub file_name: Option<&'a str>,
    pub bytes: &'a [u8],
}

/// Returns the names of all assets, or none if no asset is a model in several files. The model and
/// what is no part of it keep the numbers that they would have without its other files.
pub fn asset_names(assets: &[UploadedFile<'_>]) -> Vec<String> {
    let located = assets.iter().map(|asset| locations(asset.bytes));
    let Some((model, mut missing)) = located.enumerate().find(|(_, names)| !names.is_empty())
    else {
        return Vec::new();
    };
    let mut names: Vec<Option<String>> =
        assets.iter().map(|asset| missing.take(asset.file_name?).map(str::to_owned)).collect();
    names[model] = None;
    // A browser renames a second download, and the model still has the former name.
    let is_binary =
        |asset: &UploadedFile<'_>| asset.bytes.iter().take(START_BYTES).any(|byte| *byte == 0);
    let renamed: Vec<usize> = (0..assets.len())
        .filter(|at| *at != model && names[*at].is_none() && is_binary(&assets[*at]))
        .collect();
    if let ([at], Some(name), None) = (&*renamed, missing.pop_first(), missing.first()) {
        names[*at] = Some(name.to_owned());
    }
    if names.iter().all(Option::is_none) {
        return Vec::new();
    }
    names[model] = Some("0".to_owned());
    let mut numbers = 1..;
    let number = |name: Option<String>| name.or_else(|| Some(numbers.next()?.to_string()));
    names.into_iter().filter_map(number).collect()
}

/// Returns the names of the files in which a model has weights. A name that is a number would also
/// be found without names.
fn locations(model: &[u8]) -> BTreeSet<&str> {
    let name = |at: usize| {
        let (length, rest) = match model.get(at + LOCATION.len()..)? {
            [length @ ..0x80, rest @ ..] => (usize::from(*length), rest),
            [low, high @ ..0x80, rest @ ..] => {
                (usize::from(low & 0x7f) | (usize::from(*high) << 7), rest)
            }
            _ => return None,
        };
        let name = std::str::from_utf8(rest.get(..length)?).ok()?;
        (is_asset_name(name) && name.parse::<usize>().is_err()).then_some(name)
    };
    let mut names = BTreeSet::new();
    for name in find_iter(model, LOCATION).filter_map(name) {
        names.insert(name);
        if names.len() > ASSETS_MAX {
            break;
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names_of(files: &[(&str, &[u8])]) -> Vec<String> {
        let files = files.iter().map(|&(name, bytes)| UploadedFile {
            file_name: Some(name).filter(|name| !name.is_empty()),
            bytes,
        });
        asset_names(&files.collect::<Vec<_>>())
    }

    #[test]
    fn a_model_finds_its_weights_and_all_else_keeps_its_number() {
        let model = b"..j\x17\x0a\x08location\x12\x0bweights.binj..j\x17\x0a\x08location\x12\x0bweights.bin";
        let (model, weights, text) = (&model[..], &[0_u8, 1][..], &b"cat\ndog"[..]);
        for (files, expected) in [
            (&[("net.onnx", model), ("weights.bin", weights)][..], &["0", "weights.bin"][..]),
            (&[("weights.bin", weights), ("net.onnx", model)], &["weights.bin", "0"]),
            (
                &[
                    ("n", model),
                    ("weights.bin", weights),
                    ("classes", text),
                    ("tokenizer.json", text),
                ],
                &["0", "weights.bin", "1", "2"],
            ),
            (
                &[("a", model), ("weights (1).bin", weights), ("classes", text)],
                &["0", "weights.bin", "1"],
            ),
            (&[("", model), ("", weights)], &["0", "weights.bin"]),
            // These jobs are the same as ever.
            (&[("net.onnx", model), ("classes.txt", text)], &[]),
            (&[("net.onnx", model), ("a", weights), ("b", weights)], &[]),
            (&[("net.onnx", weights), ("classes.txt", text)], &[]),
            (&[("net.onnx", b"\x0a\x08location\x12\x011"), ("1", weights)], &[]),
            (&[("net.onnx", b"\x0a\x08location\x12\x7f1"), ("1", weights)], &[]),
        ] {
            assert_eq!(names_of(files), expected, "{files:?}");
        }
    }
}
