//! Values as JSON. The adapter's memory is small and fixed, so no document is held in it: types
//! direct the parser, which reads the slice and writes to the guest's memory.

// The tokens of the slice.
mod reader;
// JSON as values.
mod parse;
// Values as JSON.
mod print;

pub use self::parse::parse_arguments;
pub use self::print::print_result;
