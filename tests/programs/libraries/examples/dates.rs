//! A target of cargo-fuzz. This release of httpdate panics on some texts.
#![no_main]

libfuzzer_sys::fuzz_target!(|text: &str| {
    let _ = httpdate::parse_http_date(text);
});
