//! Rules for libraries and components that commands and uploads share.

use compute_sandbox::library::DRIVER_SIGNS;

/// Returns whether a module may need a built-in driver. Only the confined linker parses it.
pub fn may_need_driver(module: &[u8]) -> bool {
    DRIVER_SIGNS.iter().any(|sign| memchr::memmem::find(module, sign.as_bytes()).is_some())
}

pub fn missing_import_warning(import: &str) -> String {
    format!("the node does not provide `{import}`; a call of it traps")
}
