//! The limits of the gate, in one table: the subject, value and reason of each, and advice for
//! authors.

use serde::{Deserialize, Serialize};

use crate::digest::Digest;

/// One limit of the gate.
#[derive(Debug)]
pub struct Limit {
    /// The name of the limit, for `match`.
    pub name: LimitName,
    /// The key in the config, and the code of the refusal.
    pub key: &'static str,
    /// The noun phrase for what is counted.
    pub what: &'static str,
    /// The value in [`GateLimits::DEFAULT`].
    pub default: u64,
    /// The largest value that the config can set.
    pub highest: u64,
    /// Why the limit exists.
    pub reason: &'static str,
    /// Advice for the author of a module that exceeds it.
    pub hint: &'static str,
}

macro_rules! limits {
    ($(
        $name:ident $key:ident = $default:expr;
        $what:literal; $reason:literal; $hint:literal
    )*) => {
        /// The name of a limit.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum LimitName { $(#[doc = concat!("Unit: ", $what, ".")] $name),* }

        /// One value for each limit: the limit itself, or a module's use of it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub struct GateLimits { $(#[doc = concat!("Unit: ", $what, ".")] pub $key: u64),* }

        impl Default for GateLimits {
            fn default() -> Self {
                Self::DEFAULT
            }
        }

        impl GateLimits {
            /// The limits of a node without other settings.
            pub const DEFAULT: Self = Self { $($key: $default),* };

            /// All values zero.
            pub const NONE: Self = Self { $($key: 0),* };

            /// Returns the value of one limit.
            pub const fn of(&self, name: LimitName) -> u64 {
                match name { $(LimitName::$name => self.$key),* }
            }

            /// Returns these limits with one value replaced.
            pub const fn with(mut self, name: LimitName, value: u64) -> Self {
                *self.of_mut(name) = value;
                self
            }

            pub(super) const fn of_mut(&mut self, name: LimitName) -> &mut u64 {
                match name { $(LimitName::$name => &mut self.$key),* }
            }
        }

        /// All limits, in the order of [`LimitName`].
        pub static LIMITS: &[Limit] = &[$(Limit {
            name: LimitName::$name,
            key: stringify!($key),
            what: $what,
            default: $default,
            highest: $default,
            reason: $reason,
            hint: $hint,
        }),*];
    };
}

/// Maximum bytes of a module's file on any node.
pub const FILE_BYTES_MAX: u64 = LimitName::ModuleBytes.limit().highest
    + LimitName::DataBytes.limit().highest
    + LimitName::CustomBytes.limit().highest;

/// Version of the gate's rules, apart from the values of its limits.
const RULES_VERSION: u32 = 9;

impl GateLimits {
    /// Returns a digest of the gate's rules and of these limits. A module that passed under the
    /// same digest need not be checked again.
    pub fn digest(&self) -> Digest {
        let values = LIMITS.iter().flat_map(|limit| self.of(limit.name).to_le_bytes());
        let bytes: Vec<u8> = RULES_VERSION.to_le_bytes().into_iter().chain(values).collect();
        Digest::in_domain("compute-host gate v1", &bytes)
    }
}

impl GateLimits {
    /// Returns the most bytes that a module can have in all.
    pub const fn file_bytes(&self) -> u64 {
        self.module_bytes.saturating_add(self.data_bytes).saturating_add(self.custom_bytes)
    }
}

impl LimitName {
    /// Returns the limit's entry in [`LIMITS`].
    pub const fn limit(self) -> &'static Limit {
        &LIMITS[self as usize]
    }
}

limits! {
    ModuleBytes module_bytes = 128 << 20; "bytes without data and custom sections";
        "bounds all other work on the module; Python with its data packages has 74 MB";
        "build with optimisation for size; link only what the guest uses"
    DataBytes data_bytes = 64 << 20; "bytes in the data section";
        "the compiler has several copies of them; a Ruby with its library has 40 MB";
        "pass large data as an asset"

    MeteredBytes metered_bytes = 768 << 20; "bytes in metered form, without data";
        "the compiler gets the metered module, which is usually two to three times as long";
        "use fewer floating-point operations whose results are stored or read as integers; split \
        the module"

    Types types = 10_000; "types";
        "the compiler writes an entry function for each";
        "each distinct signature is a type; link only what the guest uses"
    Params params = 64; "parameters in one function type";
        "each call copies them, and a call takes only two bytes of code";
        "pass a pointer to a structure"
    Results results = 64; "results in one function type";
        "each call copies them, and a call takes only two bytes of code";
        "return a pointer to a structure"

    Imports imports = 128; "imports";
        "the compute ABI has 20 functions, and WASI has 46";
        "import each function once"
    Exports exports = 10_000; "exports";
        "the engine indexes each by its name; the host uses three";
        "export only `memory` and `run`"
    NameBytes name_bytes = 4_096; "bytes in one name";
        "names are displayed and compared; those of C++ are long";
        "shorten the name"

    Functions functions = 400_000; "functions";
        "the compiler needs 5 KB for each, even for an empty one";
        "link only what the guest uses (`lto`, `--gc-sections`)"
    Globals globals = 20_000; "globals";
        "each start of the guest initialises all of them";
        "store data in memory"
    Tables tables = 32; "tables";
        "the engine reserves that many for each guest";
        "use one table for all indirect calls"
    TableElements table_elements = 400_000; "initial elements in tables, summed";
        "tables take host memory that the job's memory limit does not cover";
        "link only the functions that the guest calls indirectly"
    MemoryPages memory_pages = 65_536; "initial memory pages of 64 KiB";
        "an address has 32 bits; the job's memory limit must cover the initial memory";
        "declare less initial memory (`--initial-memory`), and grow it"

    DataSegments data_segments = 100_000; "data segments";
        "the standard's own limit for browsers; the meter joins them for the compiler";
        "let the linker merge them"
    ElementItems element_items = 400_000; "items in element segments, summed";
        "each is a reference that the host creates when the guest starts";
        "link only the functions that the guest calls indirectly"

    BodyBytes body_bytes = 4 << 20; "bytes of code";
        "the compiler needs the whole function in memory";
        "split the function; lower the limit for inlining"
    Locals locals = 40_000; "locals and parameters";
        "engines take 50,000, and the meter adds some; builds without optimisation have thousands";
        "build with optimisation; store arrays in memory"

    CustomSections custom_sections = 128; "custom sections";
        "the host does not use them";
        "strip the module (`wasm-tools strip`, `-s`)"
    CustomBytes custom_bytes = 32 << 20; "bytes in custom sections, summed";
        "the host does not use them, but must receive and store them";
        "strip the module (`wasm-tools strip`, `-s`)"
}
