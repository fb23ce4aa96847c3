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

/// The driver that a module's imports and exports call for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DetectedDriver {
    pub driver: UsualDriver,
    /// Whether the module runs without the driver too.
    pub has_entry_point: bool,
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

    /// Returns the driver for a module in binary format.
    pub fn detect(module: &[u8]) -> Option<DetectedDriver> {
        let module = CoreModule::parse(module).ok()?;
        let exports = |name| module.exports.iter().any(|export| export.name == name);
        if module.imports.iter().any(|import| import.module == EXTISM_MODULE) {
            return Some(DetectedDriver { driver: Self::Extism, has_entry_point: false });
        }
        let has_entry_point = exports("run") || exports("_start");
        exports(FUZZ_ENTRY).then_some(DetectedDriver { driver: Self::LibFuzzer, has_entry_point })
    }
}
