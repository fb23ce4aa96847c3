pub fn convert(input: &[u8]) -> Option<String> {
    Some(serde_json::from_slice::<serde_json::Value>(input).ok()?.to_string())
}
