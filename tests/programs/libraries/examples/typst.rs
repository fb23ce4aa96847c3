//! A plugin for Typst.
#![no_main]

wasm_minimal_protocol::initiate_protocol!();

#[wasm_minimal_protocol::wasm_func]
pub fn shout(text: &[u8]) -> Result<Vec<u8>, std::str::Utf8Error> {
    Ok(std::str::from_utf8(text)?.to_uppercase().into_bytes())
}
