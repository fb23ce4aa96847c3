//! The readers of packs and pages never panic. The `zip` crate finds the same files in each pack
//! that is accepted.

#![no_main]

use std::collections::BTreeMap;
use std::io::{Cursor, Read as _};

use compute_layout::pack::{PackError, PackReader, read_page};
use compute_layout::paths::normal_name;

const ENTRIES_MAX: usize = 100;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    drop(str::from_utf8(bytes).map(read_page));
    drop(compare(bytes));
});

fn compare(bytes: &[u8]) -> Result<(), PackError> {
    let mut pack = PackReader::open(Cursor::new(bytes), ENTRIES_MAX)?;
    let mut files = BTreeMap::new();
    for entry in pack.entries.clone().into_iter().filter(|entry| !entry.is_directory) {
        assert_eq!(normal_name(&entry.spelling), entry.name);
        assert!(entry.spelling.split(['/', '\\']).all(|name| !matches!(name, "" | "." | "..")));
        let mut content = Vec::new();
        pack.copy(&entry, &mut content)?;
        assert_eq!(content.len() as u64, entry.bytes());
        assert!(files.insert(entry.name, content).is_none());
    }

    // The crate refuses some fields that extractors ignore, such as a malformed time.
    let Ok(mut other) = zip::ZipArchive::new(Cursor::new(bytes)) else { return Ok(()) };
    let mut found = Vec::new();
    for index in 0..other.len() {
        let Ok(mut entry) = other.by_index(index) else { return Ok(()) };
        let name = normal_name(str::from_utf8(entry.name_raw()).unwrap());
        if !name.ends_with('/') {
            let mut content = Vec::new();
            let is_read = entry.read_to_end(&mut content).is_ok();
            found.push((name, is_read.then_some(content)));
        }
    }
    assert_eq!(found.len(), files.len() + pack.outside.len() + 1);
    for (name, content) in &files {
        assert!(found.iter().any(|it| it.0.ends_with(name) && it.1.as_ref() == Some(content)));
    }
    Ok(())
}
