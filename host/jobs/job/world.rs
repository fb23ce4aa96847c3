//! Options of the world that a WASI program finds.

use clap::Args;
use compute_base::quantity::{count, time_ms};
use compute_sandbox::{OutputSource, WorldSettings, is_file_name};
use serde::Deserialize;
use utoipa::IntoParams;

/// Heading of these options in a help text. If the whole group had it, all later options would be
/// below it.
pub const WORLD_HEADING: &str = "Options of a WASI program";

/// Settings of the world as a caller writes them. Whatever is missing is up to the defaults.
#[derive(Args, Clone, Debug, Default, Deserialize, IntoParams)]
#[serde(default)]
#[into_params(parameter_in = Query)]
pub struct WorldChoice {
    /// A variable of a WASI program's environment; may be repeated
    #[arg(help_heading = WORLD_HEADING, long = "env", value_name = "NAME=VALUE")]
    #[arg(value_parser = parse_variable)]
    #[serde(rename = "env")]
    #[param(style = Form, explode, required = false)]
    environment: Vec<String>,
    /// Time at which a WASI program starts, such as 2026-01-31T12:00:00Z; as a parameter, in
    /// milliseconds since 1970 [default: 2000-01-01]
    #[arg(help_heading = WORLD_HEADING, long = "time", value_name = "TIME")]
    #[arg(value_parser = time_ms)]
    pub time_unix_ms: Option<u64>,
    /// Seed of a WASI program's random bytes [default: other bytes for each job]
    #[arg(help_heading = WORLD_HEADING, long, value_name = "N", value_parser = count)]
    seed: Option<u64>,
    /// Name of the slice in a WASI program's directory /in [default: `slice`; for a runtime's
    /// script on the command line, the name of the file]
    #[arg(help_heading = WORLD_HEADING, long, value_name = "NAME", value_parser = parse_name)]
    pub input_name: Option<String>,
    /// Which bytes of a WASI program are the output: `stdout`, `file:NAME` for a file in /out,
    /// `file:/PATH` for another, `tree` for all of /out, or `changes` for both streams and all
    /// written and removed files; over HTTP, the last two are tar archives [default: `stdout`]
    #[arg(help_heading = WORLD_HEADING, long = "output-from", value_name = "SOURCE")]
    #[param(value_type = Option<String>)]
    pub output: Option<OutputSource>,
}

impl WorldChoice {
    /// Returns the settings. `defaults` has the values of options that are not given.
    pub fn or(&self, defaults: WorldSettings) -> WorldSettings {
        WorldSettings {
            version: defaults.version,
            environment: match self.environment.is_empty() {
                true => defaults.environment,
                false => self.environment.join("\0").into_bytes(),
            },
            time_unix_ms: self.time_unix_ms.unwrap_or(defaults.time_unix_ms),
            seed: self.seed.or(defaults.seed),
            input: match &self.input_name {
                Some(name) => defaults.input.renamed(name),
                None => defaults.input,
            },
            output: self.output.clone().unwrap_or(defaults.output),
        }
    }
}

/// Checks that a variable has the form `NAME=VALUE`.
pub fn parse_variable(text: &str) -> Result<String, String> {
    match text.split_once('=') {
        Some((name, _)) if !name.is_empty() => Ok(text.to_owned()),
        _ => Err("NAME=VALUE is expected, such as LANG=C".to_owned()),
    }
}

fn parse_name(text: &str) -> Result<String, String> {
    let expected = || "one name without a slash is expected".to_owned();
    is_file_name(text).then(|| text.to_owned()).ok_or_else(expected)
}
