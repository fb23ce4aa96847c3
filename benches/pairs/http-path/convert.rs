pub fn convert(input: &[u8]) -> Option<String> {
    let mut headers = [httparse::EMPTY_HEADER; 16];
    let mut request = httparse::Request::new(&mut headers);
    request.parse(input).ok()?.is_complete().then(|| format!("{request:?}\n"))
}
