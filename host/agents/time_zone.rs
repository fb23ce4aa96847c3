//! Finds the user's time zone, as the head of a step records it.

use std::path::{Path, PathBuf};
use std::{env, fs};

use data_encoding::BASE64;

use compute_base::private_file;
use compute_view::session::StepTimeZone;

const SYSTEM_ZONE: &str = "/etc/localtime";
const DATABASE: &str = "/usr/share/zoneinfo";

/// Longest TZif file. Those of the IANA database have less than 4 KiB.
const TZIF_BYTES_MAX: u64 = 64 << 10;

/// Returns the zone that the C library would use in this process; `None` for UTC.
pub fn of_process() -> Option<StepTimeZone> {
    let variable = env::var_os("TZ").map(|it| it.to_string_lossy().into_owned());
    let database = env::var_os("TZDIR").filter(|it| !it.is_empty());
    let database = database.map_or_else(|| DATABASE.into(), PathBuf::from);
    find(variable.as_deref().unwrap_or(SYSTEM_ZONE), &database)
}

fn find(variable: &str, database: &Path) -> Option<StepTimeZone> {
    let name = variable.strip_prefix(':').unwrap_or(variable);
    let content = private_file::read_shared(&database.join(name), TZIF_BYTES_MAX).ok();
    let tzif = content.filter(|it| it.starts_with(b"TZif")).map(|it| BASE64.encode(&it));
    let target = name.starts_with('/').then(|| fs::read_link(name).ok()).flatten();
    let name = target.as_deref().and_then(Path::to_str).unwrap_or(name);
    let name = name.rsplit_once("zoneinfo/").map_or(name, |(_, name)| name);
    let is_set = tzif.is_some() || !["", SYSTEM_ZONE].contains(&name);
    is_set.then(|| StepTimeZone { name: name.to_owned(), tzif })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_tz_is_found_and_only_tzif_is_sent() {
        let top = tempfile::tempdir().unwrap();
        let database = top.path().join("zoneinfo");
        fs::create_dir(&database).unwrap();
        fs::write(database.join("Japan"), "TZif").unwrap();
        fs::write(database.join("notes"), "private").unwrap();
        let link = top.path().join("localtime");
        std::os::unix::fs::symlink("zoneinfo/Japan", &link).unwrap();
        let find = |it: &str| serde_json::to_string(&super::find(it, &database)).unwrap();
        for variable in ["Japan", ":Japan", link.to_str().unwrap()] {
            assert_eq!(find(variable), r#"{"name":"Japan","tzif":"VFppZg=="}"#);
        }
        assert_eq!(find("JST-9"), r#"{"name":"JST-9"}"#);
        assert_eq!(find("notes"), r#"{"name":"notes"}"#);
        assert_eq!(find(""), "null");
    }
}
