//! Responses without an acknowledgement: refusals of the node, and responses of intermediaries.

use super::*;

/// Returns the result of a reply with this status line, these headers, and this body.
fn forwarded(head: &str, body: &str) -> Result<ForwardOutcome, ForwardError> {
    let (address, _) = server_with_reply(format!(
        "HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    ));
    forward(in_memory(address, b"bundle"))
}

#[test]
fn a_refusal_has_a_reason_a_pause_and_signed_bytes() {
    let minute = Some(Duration::from_secs(60));
    let cases = [
        ("400 Bad Request", None),
        ("410 Gone", None),
        ("413 Content Too Large", None),
        ("422 Unprocessable Content", None),
        ("429 Too Many Requests\r\nretry-after: 60", minute),
        (
            "429 Too Many Requests\r\ndate: Sun, 06 Nov 1994 08:49:37 GMT\r\nretry-after: Sun, 06 \
            Nov 1994 08:50:37 GMT",
            minute,
        ),
        ("503 Service Unavailable\r\nretry-after: 60", minute),
        ("503 Service Unavailable\r\nretry-after: when I am back", None),
        ("500 Internal Server Error", None),
        ("502 Bad Gateway", None),
    ];
    for (head, after) in cases {
        let body =
            r#"{"title":"No","detail":"not today","code":"quota_full","refusal":"YnllcyE="}"#;
        let error = forwarded(head, body).unwrap_err();
        let ForwardError::Refused { message, status, code, signed, retry_after } = error else {
            panic!("{error}")
        };
        assert_eq!((retry_after, status.to_string().as_str()), (after, &head[..3]), "{head}");
        assert_eq!((code.as_deref(), signed.as_deref()), (Some("quota_full"), Some(&b"byes!"[..])));
        let line = head.split("\r\n").next().unwrap();
        let end = format!("responds with {line} (quota_full): not today");
        assert!(status == 413 || status == 422 || message.to_string().ends_with(&end), "{message}");
    }
}

#[test]
fn the_reason_of_a_refusal_is_short_and_printable() {
    let error = forwarded("404 Not Found", "{\"detail\":\"\\u001b[2Jgone\\nfor good \u{202e}\"}")
        .unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with(r"responds with 404 Not Found: \u{1b}[2Jgone\nfor good \u{202e}"),
        "{error}"
    );
    let long = forwarded("404 Not Found", &format!(r#"{{"detail":"{}"}}"#, "\\u0007".repeat(2000)))
        .unwrap_err();
    assert!(long.to_string().contains("404") && long.to_string().ends_with('…'), "{long}");
    let longer =
        forwarded("404 Not Found", &format!(r#"{{"detail":"{}"}}"#, "x".repeat(PROBLEM_BYTES_MAX)))
            .unwrap_err();
    assert!(
        longer.to_string().contains("responds with 404 Not Found: another server"),
        "a longer body is not parsed: {longer}"
    );
    let nothing = forwarded("500 Internal Server Error", "<html>oh no</html>").unwrap_err();
    assert!(nothing.to_string().ends_with("responds with 500 Internal Server Error"), "{nothing}");
}

#[test]
fn a_response_of_an_intermediary_is_reported_with_its_remedy() {
    let page = "content-type: text/html\r\nserver: nginx";
    for (status, remedy) in [
        ("200 OK", "this network may ask for a login"),
        ("302 Found\r\nlocation: http://login.example/", "this network may ask for a login"),
        ("400 Bad Request", "its address may need `https://`"),
        ("401 Unauthorized", "asks for a login"),
        ("403 Forbidden", "check the peer's address"),
        ("408 Request Timeout", "`client_body_timeout`"),
        ("413 Request Entity Too Large", "`client_max_body_size`"),
        ("502 Bad Gateway", "does not reach the node behind it"),
        ("503 Service Temporarily Unavailable", "does not reach the node behind it"),
        ("504 Gateway Time-out", "`proxy_read_timeout`"),
        ("511 Network Authentication Required", "asks for a login"),
    ] {
        let body = format!("<html>{}</html>", "x".repeat(1_000));
        let error = forwarded(&format!("{status}\r\n{page}"), &body).unwrap_err();
        let text = error.to_string();
        assert!(text.contains(&status[..3]) && text.contains(remedy), "{text}");
        assert!(!text.ends_with('…'), "the remedy is complete: {text}");
    }
}

#[test]
fn a_redirect_is_not_followed() {
    let (elsewhere, requests) =
        server_with_reply("HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nack");
    for status in [
        "301 Moved Permanently",
        "302 Found",
        "303 See Other",
        "307 Temporary Redirect",
        "308 Permanent Redirect",
    ] {
        let error =
            forwarded(&format!("{status}\r\nlocation: http://{elsewhere}/"), "").unwrap_err();
        assert!(matches!(error, ForwardError::Refused { signed: None, .. }), "{error}");
        assert!(error.to_string().contains(&elsewhere.to_string()), "{error}");
    }
    assert!(requests.try_recv().is_err());
}

#[test]
fn a_success_without_an_acknowledgement_is_an_error() {
    for (head, body) in [
        ("200 OK", ""),
        ("201 Created", ""),
        ("202 Accepted", "ack"),
        ("206 Partial Content", "ack"),
        ("200 OK", &"x".repeat(ACKNOWLEDGEMENT_BYTES_MAX + 1)),
    ] {
        let error = forwarded(head, body).unwrap_err();
        assert!(
            matches!(error, ForwardError::InvalidResponse { .. })
                && error.to_string().contains(head),
            "{error}"
        );
    }
    let (address, _) = server_with_reply("HTTP/1.1 204 No Content\r\n\r\n");
    assert!(matches!(
        forward(in_memory(address, b"bundle")),
        Err(ForwardError::InvalidResponse { .. })
    ));
    let longest = "x".repeat(ACKNOWLEDGEMENT_BYTES_MAX);
    assert_eq!(
        forwarded("200 OK", &longest),
        Ok(ForwardOutcome::Acknowledged(longest.clone().into_bytes().into()))
    );
}

/// The peer confirms each part, also the last, and begins at any offset.
#[test]
fn an_offset_is_no_reply_to_the_last_part() {
    let bundle = vec![7; 1 << 20];
    for (first_offset, parts) in [(0, 3), (bundle.len() - 1, 1), (bundle.len(), 1)] {
        let (received, requests) = mpsc::channel();
        let mut offset = first_offset;
        let address = server(move |mut stream| {
            // A `HEAD` has no length.
            if let Some(part) = request(&stream) {
                offset += part.body.len();
                received.send(()).unwrap();
            }
            let headers = format!("connection: close\r\nupload-offset: {offset}");
            write!(stream, "HTTP/1.1 204 No Content\r\n{headers}\r\n\r\n").unwrap();
        });
        let outbound = outbound(address, delivery(&bundle), file(&bundle));
        let attempt = std::thread::spawn(|| forward(outbound));
        (0..parts).for_each(|_| requests.recv().unwrap());
        while !attempt.is_finished() {
            assert!(requests.recv_timeout(Duration::from_millis(10)).is_err(), "one more part");
        }
        let error = attempt.join().unwrap().unwrap_err();
        assert!(matches!(error, ForwardError::InvalidResponse { .. }), "{error}");
    }
}
