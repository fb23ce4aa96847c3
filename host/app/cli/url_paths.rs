//! Refuses a URL in place of a path, which the system would take for a directory such as `s3:`.

use std::any::Any;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

use anyhow::bail;
use clap::ArgMatches;
use compute_base::text::printable;

/// Checks each path of the command `name` and of its subcommand.
pub fn refuse(name: &str, matches: &ArgMatches) -> anyhow::Result<()> {
    for id in matches.ids().map(clap::Id::as_str).filter(|id| is_path(name, matches, id)) {
        for value in matches.get_raw(id).into_iter().flatten().map(OsStr::to_string_lossy) {
            let named = value.split_once('=').filter(|_| id == "assets").map(|(_, path)| path);
            if let Some(url) = [&*value].into_iter().chain(named).find(|text| is_url(text)) {
                bail!(
                    "`{}` is a URL, and a local path is expected; copy the data, or see \
                     docs/cluster.md#dask for files in a bucket",
                    printable(url)
                );
            }
        }
    }
    matches.subcommand().map_or(Ok(()), |(name, matches)| refuse(name, matches))
}

/// Returns whether the values of an argument can name files.
fn is_path(command: &str, matches: &ArgMatches, id: &str) -> bool {
    has::<PathBuf>(matches, id)
        || has::<(String, PathBuf)>(matches, id)
        // A module, unless it is an argument for the guest.
        || (has::<OsString>(matches, id) && !id.ends_with("args"))
        || matches!((command, id), ("convert", "to") | ("logs", "run"))
}

fn has<T: Any + Clone + Send + Sync>(matches: &ArgMatches, id: &str) -> bool {
    matches!(matches.try_get_one::<T>(id), Ok(Some(_)))
}

/// Also accepts a chain of schemes, such as `simplecache::s3://`.
fn is_url(text: &str) -> bool {
    text.split_once("://").is_some_and(|(scheme, _)| {
        scheme.starts_with(|first: char| first.is_ascii_alphabetic())
            && scheme.chars().all(|it| it.is_ascii_alphanumeric() || "+-.:".contains(it))
    })
}

#[cfg(test)]
mod tests {
    use super::super::called;
    use super::*;

    fn check(line: &str) -> anyhow::Result<()> {
        refuse("", &called::command().try_get_matches_from(line.split(' ')).unwrap())
    }

    #[test]
    fn a_url_is_refused_only_in_place_of_a_path() {
        for line in [
            "node run a.wasm a --out s3://b/x",
            "node compute run a.wasm gs://b/x",
            "node run a.wasm a --asset n=s3://b/x",
            "node run --module https://b/x a",
            "node convert a.png --to s3://b/x.webp",
            "node --data-dir s3://b/x health",
        ] {
            assert!(check(line).unwrap_err().to_string().contains("cluster.md#dask"), "{line}");
        }
        check("node run a.wasm s3: --out ./s3://b --arg s3://b --env A=s3://b").unwrap();
        check("node remote add b https://127.0.0.1:7700").unwrap();
    }
}
