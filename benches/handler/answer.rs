//! The response of both handlers.

/// Returns the `content-length` field, and a body with the number of vowels in `text`.
pub fn answer(text: &[u8]) -> ((String, Vec<u8>), Vec<u8>) {
    let count = text.iter().filter(|byte| b"aeiouAEIOU".contains(byte)).count();
    let body = format!("{{\"count\":{count}}}");
    (("content-length".to_owned(), body.len().to_string().into_bytes()), body.into_bytes())
}
