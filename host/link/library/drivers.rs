//! The built-in drivers, and the modules that get one unasked.

use super::version::LinkerVersion;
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
    pub const fn text(self, version: LinkerVersion) -> &'static str {
        match (self, version) {
            (Self::Extism, LinkerVersion::One) => include_str!("../drivers/extism-v1.wat"),
            (Self::Extism, LinkerVersion::Two) => concat!(
                "(module\n",
                include_str!("../drivers/extism-v2/run.wat"),
                include_str!("../drivers/extism-v2/blocks.wat"),
                include_str!("../drivers/extism-v2/records.wat"),
                ")"
            ),
            (Self::LibFuzzer, LinkerVersion::One) => include_str!("../drivers/libfuzzer-v1.wat"),
            (Self::LibFuzzer, LinkerVersion::Two) => include_str!("../drivers/libfuzzer-v2.wat"),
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
