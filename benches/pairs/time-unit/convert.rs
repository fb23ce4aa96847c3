pub fn convert(input: &[u8]) -> Option<String> {
    let text = str::from_utf8(input).ok()?;
    Some(format!("{:?}\n", humantime::parse_duration(text).ok()?))
}
