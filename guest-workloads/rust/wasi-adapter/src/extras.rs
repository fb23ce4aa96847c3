//! `wasi:logging` writes to the log, and `wasi:config` reads the environment.

use alloc::string::String;
use alloc::vec::Vec;

use crate::abi::{self, Out};
use crate::cli::environment;
use crate::preview1::STDERR;

const LEVELS: [&str; 6] = ["trace", "debug", "info", "warn", "error", "critical"];

/// A type with the layout of the `error` of `wasi:config`, which never occurs.
type ConfigError = Option<String>;

#[unsafe(export_name = "wasi:logging#log")]
extern "C" fn log(level: u32, context: u32, context_len: u32, message: u32, message_len: u32) {
    let level = LEVELS[abi::case(level, LEVELS.len() as u32) as usize];
    let context = abi::string(context, context_len);
    let space = if context.is_empty() { "" } else { " " };
    for part in [level, space, context, ": ", abi::string(message, message_len), "\n"] {
        // A full log drops the line.
        let _ = STDERR.write(None, part.as_bytes());
    }
}

#[unsafe(export_name = "wasi:config#get")]
extern "C" fn get(key: u32, key_len: u32, out: Out<Result<Option<String>, ConfigError>>) {
    let key = abi::string(key, key_len);
    out.set(Ok(environment().into_iter().find(|(name, _)| name == key).map(|(_, value)| value)));
}

#[unsafe(export_name = "wasi:config#get-all")]
extern "C" fn get_all(out: Out<Result<Vec<(String, String)>, ConfigError>>) {
    out.set(Ok(environment()));
}
