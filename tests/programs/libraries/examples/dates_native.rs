//! The same call on this machine, for the file in the first argument.

fn main() {
    let text = std::fs::read_to_string(std::env::args().nth(1).unwrap()).unwrap();
    let _ = httpdate::parse_http_date(&text);
}
