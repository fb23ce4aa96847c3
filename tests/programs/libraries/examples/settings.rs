//! A plugin for Extism that uses each kind of host function.
#![no_main]

use extism_pdk::{config, info, plugin_fn, var, Error, FnResult};

/// Each line of the input sets, removes or reads a variable, or reads a setting.
#[plugin_fn]
pub fn settings(input: String) -> FnResult<String> {
    let mut output = String::new();
    for line in input.lines() {
        info!("{line}");
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["set", key, value] => var::set(key, value)?,
            ["remove", key] => var::remove(key)?,
            ["get", key] => output += &format!("{:?}\n", var::get::<String>(key)?),
            ["config", key] => output += &format!("{:?}\n", config::get(key)?),
            _ => return Err(Error::msg(format!("no such command: {line}")).into()),
        }
    }
    Ok(output)
}
