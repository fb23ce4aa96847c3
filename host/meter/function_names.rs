//! Names of functions in a metered module, for messages about its runs. They change no run.

use wasm_encoder::{NameMap, NameSection, Section as _};

/// Maximum bytes of names that are kept.
const NAMES_BYTES_MAX: usize = 4 << 20;

/// Returns `metered` with the names of its functions. `names` has the functions with a body, by
/// their indices in the original module, in order.
pub fn with_function_names<'a>(
    metered: &[u8],
    names: impl IntoIterator<Item = (u32, &'a str)>,
) -> Vec<u8> {
    let (mut map, mut bytes) = (NameMap::new(), 0);
    for (index, name) in names {
        bytes += name.len();
        if bytes > NAMES_BYTES_MAX {
            break;
        }
        // The meter's import precedes them.
        map.append(index + 1, name);
    }
    let mut section = NameSection::new();
    section.functions(&map);
    let mut named = metered.to_vec();
    section.append_to(&mut named);
    named
}

/// Returns the index in the original module of a function with a body.
pub const fn original_index(metered: u32) -> u32 {
    metered.saturating_sub(1)
}
