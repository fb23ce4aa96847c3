//! Stores that respond as real ones do when something is wrong.

use std::time::SystemTime;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::*;

#[test]
fn an_address_names_a_server_and_a_bucket() {
    for text in ["https://s3.example.org/cluster", "http://127.0.0.1:9000/a"] {
        assert_eq!(text.parse::<StoreAddress>().unwrap().to_string(), text);
    }
    for text in
        ["", "cluster", "https://s3.example.org", "https://a/b/c", "ftp://a/b", "https://u:p@a/b"]
    {
        assert!(text.parse::<StoreAddress>().is_err(), "{text:?}");
    }
}

#[test]
fn the_region_is_that_of_the_server_or_a_variable() {
    let both = [("AWS_REGION", "a"), ("AWS_DEFAULT_REGION", "b")];
    for (host, variables, expected) in [
        ("s3.example.org", &both[..], "a"),
        ("s3.example.org", &both[1..], "b"),
        ("s3.example.org", &[], "us-east-1"),
        ("s3.amazonaws.com", &both[1..], "b"),
        ("s3.eu-central-1.amazonaws.com", &both, "eu-central-1"),
        ("s3.dualstack.eu-west-1.amazonaws.com", &[], "eu-west-1"),
        ("s3.cn-north-1.amazonaws.com.cn", &[], "cn-north-1"),
    ] {
        let server = format!("https://{host}").parse().unwrap();
        let variable = |name: &str| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        };
        assert_eq!(region(&server, variable), expected, "{host}");
    }
}

#[tokio::test]
async fn a_member_of_a_public_cluster_reads_only_with_tls() {
    let reader = StoreReader::new(&"nats://example.org".parse().unwrap()).unwrap();
    for address in ["http://127.0.0.1:1/x", "file:///etc/passwd", ""] {
        assert!(matches!(reader.read(address, 9).await, Err(DownloadError::Address)), "{address}");
    }
}

/// A store that gives the same response to each request, and the methods of the requests that it
/// got.
struct Mock {
    status: u16,
    headers: String,
    body: &'static str,
    got: Mutex<Vec<String>>,
}

impl Mock {
    /// Reads a request, also its content, and responds.
    async fn respond(&self, client: TcpStream) -> std::io::Result<()> {
        let (mut client, mut line, mut length) = (BufReader::new(client), String::new(), 0);
        client.read_line(&mut line).await?;
        let method = line.split(' ').next().unwrap().to_owned();
        self.got.lock().push(method.clone());
        while line != "\r\n" {
            line.clear();
            client.read_line(&mut line).await?;
            if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
                length = value.trim().parse().unwrap();
            }
        }
        client.read_exact(&mut vec![0; length]).await?;
        let Self { status, headers, body, .. } = self;
        let head = format!("HTTP/1.1 {status} x\r\ncontent-length: {}\r\n{headers}", body.len());
        let body = if method == "HEAD" { "" } else { body };
        client.write_all(format!("{head}connection: close\r\n\r\n{body}").as_bytes()).await?;
        client.shutdown().await
    }
}

/// Starts a store on this machine, and returns the address of a bucket there.
async fn start(mock: Arc<Mock>) -> StoreAddress {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}/cluster", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            mock.respond(client).await.unwrap();
        }
    });
    address.parse().unwrap()
}

/// Uploads a content to a store, and returns why it is not stored, and the requests that it took.
async fn failure(status: u16, headers: &str, body: &'static str) -> (String, Vec<String>) {
    let headers = headers.to_owned();
    let mock = Arc::new(Mock { status, headers, body, got: Mutex::default() });
    let address = start(mock.clone()).await;
    let credentials = Credentials::new("key", "secret");
    let store = ContentStore::with(&address, credentials, REGION.to_owned(), None).unwrap();
    let content: Arc<[u8]> = Arc::from(vec![7; 100]);
    let end = store.upload(&Digest::of(&content), content).await;
    (end.unwrap_err().to_string(), mock.got.lock().clone())
}

#[tokio::test]
async fn only_what_the_store_has_counts_as_stored() {
    let date = SystemTime::now() - Duration::from_secs(3_600);
    let date = format!("date: {}\r\n", httpdate::fmt_http_date(date));
    let frankfurt = "x-amz-bucket-region: eu-central-1\r\n";
    let portal = "location: http://portal.example.org/login?secret\r\n";
    for (status, headers, body, expected) in [
        (301, frankfurt, "<Error><Code>PermanentRedirect</Code></Error>", "`eu-central-1`"),
        (400, "", "<Error><Code>X</Code><Region>eu-west-1</Region></Error>", "`eu-west-1`"),
        (307, "", "<Error><Endpoint>b.example.org</Endpoint></Error>", "`b.example.org`"),
        (302, portal, "", "`http://portal.example.org/login`"),
        (400, "", "<Error><Code>ExpiredToken</Code></Error>", "have expired"),
        (403, "", "<Error><Code>SignatureDoesNotMatch</Code></Error>", "AWS_SECRET_ACCESS_KEY"),
        (403, &date, "<Error><Code>RequestTimeTooSkewed</Code></Error>", "60 minutes ahead"),
        (404, "", "<Error><Code>NoSuchBucket</Code></Error>", "does not exist"),
        (503, "", "<Error><Code>SlowDown</Code><Message>x</Message></Error>", "503 (SlowDown: x)"),
        (500, "", "", "responds with 500"),
        // A page to log in, or a proxy that responds to everything.
        (200, "", "<html>", "does not have it"),
    ] {
        let (why, _) = failure(status, headers, body).await;
        assert!(why.contains(expected), "{status} {body}: {why}");
        assert!(!why.contains("secret"), "{why}");
    }
}

/// Else the whole content would be sent to a server that does not take it.
#[tokio::test]
async fn a_redirection_is_seen_before_the_upload() {
    assert_eq!(failure(301, "", "").await.1, ["HEAD", "GET"]);
    let forbidden = failure(403, "", "<Error><Code>AccessDenied</Code></Error>").await.1;
    assert_eq!(forbidden, ["HEAD", "GET", "PUT"], "the object is perhaps missing");
}

#[tokio::test]
async fn a_member_takes_no_error_page_for_a_content() {
    let reader = StoreReader::new(&"nats://127.0.0.1".parse().unwrap()).unwrap();
    for (status, body, is_read) in
        [(200, "content", true), (301, "content", false), (200, "cont", false), (200, "", false)]
    {
        let mock = Mock { status, headers: String::new(), body, got: Mutex::default() };
        let address = start(Arc::new(mock)).await.to_string();
        assert_eq!(reader.read(&address, 7).await.is_ok(), is_read, "{status} {body:?}");
    }
}
