//! `EncodedWorld`: a world as proofs, tasks, requests and the messages of a cluster spell it.
//!
//! Job digests cover these texts, so none may change. Each kind of input is spelled as a name that
//! no file can have. A release without that kind therefore refuses the job, instead of signing
//! another result.

use serde::{Deserialize, Serialize};

use crate::asset::{Asset, named_assets};
use crate::settings::{JobInput, OutputSource, StdinAccess, WorldSettings};
use crate::version::WorldVersion;

/// Follows the names of all assets if the input has its alias.
const INPUT_ALIAS: &str = "/in/slice";

const GIVEN_STDIN: &str = "/dev/stdin";
const WITHHELD_STDIN: &str = "/dev/stdin/withheld";

/// The [`WorldSettings`] of a job, with the names of its assets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EncodedWorld {
    /// See [`WorldSettings::version`].
    pub version: WorldVersion,
    /// See [`WorldSettings::environment`].
    pub environment: Vec<u8>,
    /// See [`WorldSettings::time_unix_ms`].
    pub time_unix_ms: u64,
    /// See [`WorldSettings::seed`].
    pub seed: Option<u64>,
    /// The [name](JobInput::name) of the input.
    pub input_name: String,
    /// The names of the first assets. After those of all assets, the alias of the input may follow.
    pub asset_names: Vec<String>,
    /// See [`WorldSettings::output`].
    pub output: OutputSource,
}

impl EncodedWorld {
    /// Encodes the world of a job with these assets.
    pub fn new(settings: &WorldSettings, assets: &[Asset]) -> Self {
        let WorldSettings { version, environment, time_unix_ms, seed, input, output } =
            settings.clone();
        let named = if input.has_alias() { assets } else { named_assets(assets) };
        let names = named.iter().enumerate().map(|(index, asset)| asset.file_name(index));
        let mut asset_names = Vec::from_iter(names);
        asset_names.extend(input.has_alias().then(|| INPUT_ALIAS.to_owned()));
        let input_name = input.name().to_owned();
        Self { version, environment, time_unix_ms, seed, input_name, asset_names, output }
    }

    /// Returns the settings, and gives each asset its name. Unless the names fit the number of
    /// assets, the result has another encoding.
    pub fn decode(self, assets: &mut [Asset]) -> WorldSettings {
        let Self { version, environment, time_unix_ms, seed, input_name, asset_names, output } =
            self;
        let input = JobInput::decode(&input_name, &asset_names);
        let mut names = asset_names.iter().filter(|name| *name != INPUT_ALIAS);
        for asset in assets {
            asset.set_name(names.next().map(String::as_str));
        }
        WorldSettings { version, environment, time_unix_ms, seed, input, output }
    }
}

impl Default for EncodedWorld {
    fn default() -> Self {
        Self::new(&WorldSettings::default(), &[])
    }
}

impl JobInput {
    /// Returns the input that these two fields of an encoding spell.
    pub fn decode(input_name: &str, asset_names: &[String]) -> Self {
        let has_alias = asset_names.last().is_some_and(|name| name == INPUT_ALIAS);
        Self::with_alias_if(has_alias, input_name)
    }

    /// Returns the input of another encoded name. A file keeps its alias.
    #[must_use]
    pub fn renamed(&self, input_name: &str) -> Self {
        Self::with_alias_if(self.has_alias(), input_name)
    }

    fn with_alias_if(has_alias: bool, input_name: &str) -> Self {
        match input_name {
            GIVEN_STDIN => Self::Stdin(StdinAccess::Given),
            WITHHELD_STDIN => Self::Stdin(StdinAccess::Withheld),
            name => Self::File { name: name.to_owned(), has_alias },
        }
    }

    /// Returns the name of a file, or the encoding of another input.
    pub fn name(&self) -> &str {
        match self {
            Self::File { name, .. } => name,
            Self::Stdin(StdinAccess::Given) => GIVEN_STDIN,
            Self::Stdin(StdinAccess::Withheld) => WITHHELD_STDIN,
        }
    }
}

/// Returns the encoded `asset_names` of a job with so many assets, without a valid alias.
pub fn without_input_alias(names: &[String], assets: usize) -> &[String] {
    match names {
        [names @ .., last] if last == INPUT_ALIAS && names.len() == assets => names,
        names => names,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns each list of at most three of the items.
    fn lists_of<T: Copy>(items: &[T]) -> Vec<Vec<T>> {
        let mut lists = vec![Vec::new()];
        for index in 0.. {
            if lists[index].len() == 3 {
                break;
            }
            let list = lists[index].clone();
            lists.extend(items.iter().map(|item| [&list[..], &[*item]].concat()));
        }
        lists
    }

    #[test]
    fn exactly_the_valid_encodings_survive_a_round_trip() {
        for names in lists_of(&["a", "/", "1", "/in/slice"]) {
            for input_name in ["slice", "a.csv", "/dev/stdin", "/dev/stdin/withheld"] {
                for count in 0..4 {
                    let encoded = EncodedWorld {
                        input_name: input_name.to_owned(),
                        asset_names: names.iter().map(ToString::to_string).collect(),
                        ..EncodedWorld::default()
                    };
                    let mut assets = vec![Asset::new([]).named("stale"); count];
                    let settings = encoded.clone().decode(&mut assets);
                    let own = match settings.input {
                        JobInput::File { .. } => without_input_alias(&encoded.asset_names, count),
                        JobInput::Stdin(_) => &encoded.asset_names,
                    };
                    let is_valid = own.len() <= count && !own.contains(&"/in/slice".to_owned());
                    let is_same = EncodedWorld::new(&settings, &assets) == encoded;
                    assert_eq!(is_same, is_valid, "{encoded:?} with {count} assets");
                }
            }
        }
    }

    #[test]
    fn each_asset_keeps_its_file_name_in_a_round_trip() {
        for names in lists_of(&[None, Some("a")]) {
            for input in [JobInput::default(), JobInput::with_alias("a.csv")] {
                let mut assets = vec![Asset::new([]); names.len()];
                assets.iter_mut().zip(&names).for_each(|(asset, name)| asset.set_name(*name));
                let seen = |assets: &[Asset]| {
                    Vec::from_iter(assets.iter().enumerate().map(|(at, it)| it.file_name(at)))
                };
                let (settings, before) =
                    (WorldSettings { input, ..WorldSettings::default() }, seen(&assets));
                assert_eq!(EncodedWorld::new(&settings, &assets).decode(&mut assets), settings);
                assert_eq!(seen(&assets), before);
            }
        }
    }
}
