//! The built-in drivers, and the modules that get one unasked.

use crate::core_module::CoreModule;

const EXTISM_MODULE: &str = "extism:host/env";
const FUZZ_ENTRY: &str = "LLVMFuzzerTestOneInput";

/// A module without any of these texts has no usual driver.
pub const DRIVER_SIGNS: [&str; 2] = [EXTISM_MODULE, FUZZ_ENTRY];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UsualDriver {
    Extism,
    LibFuzzer,
}

impl UsualDriver {
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "extism" => Some(Self::Extism),
            "libfuzzer" => Some(Self::LibFuzzer),
            _ => None,
        }
    }

    /// Returns the driver in the text format.
    pub const fn text(self) -> &'static str {
        match self {
            Self::Extism => include_str!("../drivers/extism.wat"),
            Self::LibFuzzer => include_str!("../drivers/libfuzzer.wat"),
        }
    }

    /// Returns the driver for a module in binary format, and whether it runs without that too.
    pub fn of(module: &[u8]) -> Option<(Self, bool)> {
        let module = CoreModule::parse(module).ok()?;
        let exports = |name| module.exports.iter().any(|export| export.name == name);
        if module.imports.iter().any(|import| import.module == EXTISM_MODULE) {
            return Some((Self::Extism, false));
        }
        exports(FUZZ_ENTRY).then(|| (Self::LibFuzzer, exports("run") || exports("_start")))
    }
}
