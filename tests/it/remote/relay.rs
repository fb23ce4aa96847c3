//! A proxy on loopback, which records the requests to a node and can change its responses.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use crate::support::TestNode;

pub struct Relay {
    pub url: String,
    /// The first line and the length of the body of each request.
    requests: Arc<Mutex<Vec<(String, usize)>>>,
}

impl Relay {
    /// `change` gets the first line of a request, and the whole response. An empty response breaks
    /// the connection. A response that is no text passes unchanged.
    pub fn to(node: &TestNode, change: impl Fn(&str, String) -> String + Send + 'static) -> Self {
        Self::to_address(&node.address.to_string(), change)
    }

    pub fn to_address(
        address: &str,
        change: impl Fn(&str, String) -> String + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let address = address.to_owned();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = requests.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Some((line, head, body)) = read_request(&client) else { continue };
                seen.lock().unwrap().push((line.clone(), body.len()));
                let (mut node, mut response) = (TcpStream::connect(&address).unwrap(), Vec::new());
                // A slow response must have the same form as a quick one.
                let head = head.replace("accept-interim: heartbeat\r\n", "");
                write!(node, "{line}connection: close\r\n{head}").unwrap();
                node.write_all(&body).unwrap();
                node.read_to_end(&mut response).unwrap();
                let changed = str::from_utf8(&response).map(|text| change(&line, text.to_owned()));
                let _ = (&client).write_all(&changed.map_or(response, String::into_bytes));
            }
        });
        Self { url, requests }
    }

    /// Returns the lengths of the bodies of the requests that begin so.
    pub fn bodies(&self, start: &str) -> Vec<usize> {
        let requests = self.requests.lock().unwrap();
        requests.iter().filter(|(line, _)| line.starts_with(start)).map(|it| it.1).collect()
    }
}

/// Returns a successful response.
pub fn response(body: &str) -> String {
    format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

/// Returns an error of a node.
pub fn refusal(code: &str, detail: &str) -> String {
    let problem = serde_json::json!({ "title": "", "status": 422, "code": code, "detail": detail });
    let head = "422 Refused\r\ncontent-type: application/problem+json";
    response(&problem.to_string()).replace("200 OK", head)
}

pub fn read_request(client: &TcpStream) -> Option<(String, String, Vec<u8>)> {
    let (mut reader, mut line, mut head) = (BufReader::new(client), String::new(), String::new());
    reader.read_line(&mut line).ok()?;
    while !head.ends_with("\r\n\r\n") {
        reader.read_line(&mut head).ok().filter(|read| *read > 0)?;
    }
    let length = head.lines().find_map(|header| header.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body).ok()?;
    Some((line, head, body))
}
