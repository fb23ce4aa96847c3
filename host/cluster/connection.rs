//! Connection to the NATS server of a cluster. Only this file names `async-nats`.

use std::fmt;
use std::future::{Ready, ready};
use std::io::{self, Write as _};
use std::net::{IpAddr, TcpListener};
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use async_nats::connection::State;
use async_nats::{
    Auth, AuthError, Client, ClientError, ConnectErrorKind, ConnectOptions, Event, Message,
    Request, RequestErrorKind, Server, ServerAddr, ServerError, Subscriber,
};
use bytes::Bytes;
use futures_util::StreamExt as _;
use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};

use super::connection_log::ConnectionLog;
use super::diagnosis::{self, Protection, ServerDescription};
use super::message::MESSAGE_BYTES_MAX;

/// Interval between checks that the server still replies. Two missed ones break the connection.
const PING_EVERY: Duration = Duration::from_secs(5);

/// Longest time between two attempts to connect.
const RETRY_MAX: Duration = Duration::from_secs(5);

/// Longest wait until the client library takes a message. It takes none while the link stalls.
const SEND_WAIT: Duration = Duration::from_secs(5);

/// Interval of polling for the connection, for those who wait for it.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Messages of one subscription that wait for this program. Further ones are dropped, and their
/// senders get no reply. A member of an owner asks for 32 contents at once.
const WAITING_MAX: usize = 1_024;

/// The servers of a cluster, such as `nats://127.0.0.1:4222`. Several are separated by commas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterAddress(String);

#[derive(Debug, thiserror::Error)]
#[error("`{0}` is not the address of a NATS server, such as nats://127.0.0.1:4222")]
pub struct NotAClusterAddress(String);

impl FromStr for ClusterAddress {
    type Err = NotAClusterAddress;

    fn from_str(text: &str) -> Result<Self, NotAClusterAddress> {
        // A copied address may have capitals, spaces, and a slash at its end.
        let server = |text: &str| {
            let server: ServerAddr = text.trim().parse().ok()?;
            let is_named = text.contains("://") && server.scheme() == "nats";
            (is_named && !server.host().is_empty())
                .then(|| server.as_url_str().trim_end_matches('/').to_owned())
        };
        let servers: Option<Vec<String>> = text.split(',').map(server).collect();
        servers.map(|all| Self(all.join(","))).ok_or_else(|| NotAClusterAddress(text.to_owned()))
    }
}

impl fmt::Display for ClusterAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl ClusterAddress {
    fn servers(&self) -> Vec<ServerAddr> {
        self.0.split(',').filter_map(|server| server.parse().ok()).collect()
    }

    /// Returns the names or addresses of the servers.
    pub fn hosts(&self) -> Vec<String> {
        let host =
            |server: &ServerAddr| server.host().trim_matches(['[', ']']).to_ascii_lowercase();
        self.servers().iter().map(host).collect()
    }

    /// Returns the port of the first server.
    pub fn port(&self) -> u16 {
        self.servers().first().map_or(4222, ServerAddr::port)
    }

    /// Returns the host at which the server listens, if all its addresses name the same one, and
    /// this machine has it. A server elsewhere, behind NAT or with a name may have any address.
    pub fn listen_host(&self) -> Option<String> {
        let mut hosts = self.hosts();
        hosts.dedup();
        let is_here = |host: &String| match host.parse::<IpAddr>() {
            Ok(address) => address.is_loopback() || TcpListener::bind((address, 0)).is_ok(),
            Err(_) => host == "localhost",
        };
        hosts.pop().filter(|host| hosts.is_empty() && is_here(host))
    }

    /// Returns whether only this machine can reach the servers.
    pub fn is_local(&self) -> bool {
        let is_local = |host: &String| {
            let address = host.parse::<IpAddr>();
            address.map_or(host == "localhost", |address| address.is_loopback())
        };
        self.hosts().iter().all(is_local)
    }
}

/// The client or its credentials cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot use the cluster's server: {0}")]
pub struct ConnectionError(pub String);

/// The reason why nobody replied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoReply {
    /// Nobody listens at the subject.
    NoListener,
    TimedOut,
    /// The connection is down, or the server refuses the message.
    Failed,
}

/// A connection, which is made again whenever it breaks. Nothing is sent to a server that must not
/// be used, and nothing is kept for one that is away.
#[derive(Clone)]
pub struct Connection {
    client: Client,
    protection: Protection,
}

/// Signs the challenge of a server, or says why it cannot.
pub type Sign = Box<dyn Fn(&[u8]) -> Result<SignedLogin, String> + Send + Sync>;

/// A login for the servers of a cluster, by TLS.
pub struct ServerLogin {
    /// CA certificate for the servers' certificates, in PEM.
    pub authority: String,
    /// Each new connection calls it.
    pub sign: Sign,
}

/// The response to the challenge of a server.
pub struct SignedLogin {
    pub jwt: String,
    pub signature: Vec<u8>,
    /// Time since 1970 at which the server ends the connection.
    pub expires_ms: Option<u64>,
}

/// A received message.
pub struct IncomingMessage {
    pub subject: String,
    pub bytes: Bytes,
    reply: Option<async_nats::Subject>,
}

/// The messages at one subject.
pub struct Listener(Subscriber);

impl Connection {
    /// Connects to the servers, now or as soon as one of them can be reached. `owner` is a part of
    /// the subjects at which replies come, so that other owners cannot listen there.
    pub async fn open(
        servers: &ClusterAddress,
        owner: &str,
        login: Option<ServerLogin>,
        name: &str,
    ) -> Result<Self, ConnectionError> {
        let protection = if login.is_some() { Protection::Login } else { Protection::Loopback };
        let log = Arc::new(ConnectionLog::new(servers.to_string(), protection));
        let mut options = ConnectOptions::new();
        if let Some(ServerLogin { authority, sign }) = login {
            let (path, file) = readable_file(&authority).map_err(failed)?;
            let log = log.clone();
            options = ConnectOptions::with_auth_callback(move |nonce| {
                // The file stays open for as long as the library connects.
                let _ = &file;
                authenticate(sign(&nonce), &log)
            });
            // With a configuration for TLS, the library would also read the system's certificates,
            // and give up if one of them is damaged. With this file alone, it reads no others.
            options = options.require_tls(true).add_root_certificates(path);
        }
        let (events, attempts) = (log.clone(), log);
        let options = options
            .name(name)
            .ping_interval(PING_EVERY)
            .subscription_capacity(WAITING_MAX)
            .reconnect_delay_callback(retry_delay)
            .retry_on_initial_connect()
            // Servers also announce addresses that no client can reach, or that their certificates
            // do not name. The address of the cluster has all servers.
            .ignore_discovered_servers()
            .event_callback(move |event| {
                tell_event(&event, &events);
                ready(())
            })
            .reconnect_to_server_callback(move |servers, _| {
                tell_failures(&servers, &attempts);
                ready(None)
            })
            .custom_inbox_prefix(format!("_INBOX_{owner}"));
        let client = options.connect(servers.servers()).await.map_err(failed)?;
        Ok(Self { client, protection })
    }

    /// Returns whether a server is there that can be used.
    pub fn is_open(&self) -> bool {
        self.client.connection_state() == State::Connected
            && self.server().is_some_and(|server| self.refusal_of(&server).is_none())
    }

    /// Waits until a server is there that can be used.
    pub async fn opened(&self) {
        while !self.is_open() {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Returns why the connected server cannot be used.
    pub fn refusal(&self) -> Option<ConnectionError> {
        self.refusal_of(&self.server()?).map(ConnectionError)
    }

    fn refusal_of(&self, server: &ServerDescription) -> Option<String> {
        diagnosis::refusal(server, self.protection, MESSAGE_BYTES_MAX)
    }

    /// Returns the server of the last connection.
    fn server(&self) -> Option<ServerDescription> {
        self.client.try_server_info().map(|info| ServerDescription {
            version: info.version,
            host: info.host,
            client: info.client_ip,
            message_bytes_max: info.max_payload,
        })
    }

    /// Returns the version of the connected server.
    pub fn server_version(&self) -> Option<String> {
        self.server().map(|server| server.version)
    }

    /// Sends a message to all who listen at `subject`. Nobody replies, and it may be lost.
    pub async fn publish(&self, subject: String, bytes: Bytes) {
        self.send(subject.into(), bytes).await;
    }

    async fn send(&self, subject: async_nats::Subject, bytes: Bytes) {
        // The library would keep it for hours, and then no longer return.
        if !self.is_open() {
            return;
        }
        match tokio::time::timeout(SEND_WAIT, self.client.publish(subject, bytes)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!("cannot send a message: {error}"),
            Err(_) => tracing::debug!("cannot send a message: the connection hangs"),
        }
    }

    /// Sends a message, and returns the reply.
    pub async fn request(
        &self,
        subject: String,
        bytes: Bytes,
        wait: Duration,
    ) -> Result<Bytes, NoReply> {
        // The library's own limit begins when the connection takes the message.
        let request = Request::new().payload(bytes).timeout(None);
        let reply = async {
            self.opened().await;
            self.client.send_request(subject, request).await
        };
        let reply = tokio::time::timeout(wait, reply).await.map_err(|_| NoReply::TimedOut)?;
        reply.map(|reply| reply.payload).map_err(|error| match error.kind() {
            RequestErrorKind::NoResponders => NoReply::NoListener,
            RequestErrorKind::TimedOut => NoReply::TimedOut,
            _ => NoReply::Failed,
        })
    }

    /// Replies to a message. The reply may be lost.
    pub async fn reply(&self, to: IncomingMessage, bytes: Bytes) {
        if let Some(reply) = to.reply {
            self.send(reply, bytes).await;
        }
    }

    /// Waits until the messages before it are on their way, but not for long.
    pub async fn flush(&self) {
        // Without a connection, there is nothing to wait for.
        let _ = tokio::time::timeout(SEND_WAIT, self.client.flush()).await;
    }

    /// Listens at `subject`, in which `*` matches one token.
    pub async fn listen(&self, subject: String) -> Result<Listener, ConnectionError> {
        let subscriber = tokio::time::timeout(SEND_WAIT, self.client.subscribe(subject)).await;
        subscriber.map_err(failed)?.map(Listener).map_err(failed)
    }
}

impl Listener {
    /// Returns the next message; `None` after the end of the connection.
    pub async fn next(&mut self) -> Option<IncomingMessage> {
        let Message { subject, payload, reply, .. } = self.0.next().await?;
        Some(IncomingMessage { subject: subject.to_string(), bytes: payload, reply })
    }
}

fn failed(error: impl fmt::Display) -> ConnectionError {
    ConnectionError(error.to_string())
}

/// Returns the delay before an attempt to connect, from the first one on.
fn retry_delay(attempts: usize) -> Duration {
    match attempts {
        0 | 1 => Duration::ZERO,
        more => Duration::from_millis(50 << more.min(8)).min(RETRY_MAX),
    }
}

/// Writes a text to a file in memory. Returns the path at which this process can read it as long as
/// the file is open.
fn readable_file(text: &str) -> io::Result<(PathBuf, std::fs::File)> {
    let mut file = std::fs::File::from(memfd_create("authority", MemfdFlags::CLOEXEC)?);
    file.write_all(text.as_bytes())?;
    Ok((format!("/proc/self/fd/{}", file.as_raw_fd()).into(), file))
}

fn authenticate(
    login: Result<SignedLogin, String>,
    log: &ConnectionLog,
) -> Ready<Result<Auth, AuthError>> {
    ready(login.map_err(AuthError::new).map(|SignedLogin { jwt, signature, expires_ms }| {
        *log.expires_ms.lock() = expires_ms;
        let mut auth = Auth::new();
        (auth.jwt, auth.signature) = (Some(jwt), Some(signature));
        auth
    }))
}

/// Logs why the last attempts to connect have failed.
fn tell_failures(servers: &[Server], log: &ConnectionLog) {
    servers.iter().filter_map(|server| server.last_error.as_deref()).for_each(|error| {
        log.failed(error);
    });
}

fn tell_event(event: &Event, log: &ConnectionLog) {
    match event {
        Event::Connected => log.connected(),
        Event::Disconnected => log.disconnected(),
        Event::SlowConsumer(_) => log.dropped(),
        // The server says so before it ends the connection.
        Event::ServerError(ServerError::Other(error)) if error.contains("Authentication") => {
            log.failed(error);
        }
        // The other reasons are those of a server, and have more details there.
        Event::ClientError(ClientError::Other(error))
            if *error == ConnectErrorKind::Dns.to_string() =>
        {
            log.failed("the name of the server has no address");
        }
        event => tracing::debug!("{event}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_names_servers_with_their_scheme() {
        for (text, is_local) in [
            ("nats://127.0.0.1:4222", true),
            ("nats://localhost", true),
            ("nats://[::1]:4222,nats://127.0.0.2:1", true),
            ("nats://10.0.0.5:4222", false),
            ("nats://127.0.0.1,nats://example.org", false),
        ] {
            let address: ClusterAddress = text.parse().unwrap();
            assert_eq!((address.to_string().as_str(), address.is_local()), (text, is_local));
        }
        for text in ["", "127.0.0.1:4222", "http://127.0.0.1", "nats://", "nats://a,,nats://b"] {
            let error = text.parse::<ClusterAddress>().unwrap_err().to_string();
            assert!(error.contains("nats://127.0.0.1:4222"), "{error}");
        }
        let copied: ClusterAddress = " NATS://LocalHost:4222/, nats://10.0.0.5 ".parse().unwrap();
        assert_eq!(copied.hosts(), ["localhost", "10.0.0.5"]);
    }

    #[test]
    fn a_server_of_this_machine_listens_where_it_was_told() {
        for (address, host) in [
            ("nats://127.0.0.1:4222", Some("127.0.0.1")),
            ("nats://LOCALHOST:4222/", Some("localhost")),
            ("nats://[::1]:4222", Some("::1")),
            ("nats://127.0.0.2:1,nats://127.0.0.2:2", Some("127.0.0.2")),
            ("nats://127.0.0.1,nats://127.0.0.2", None),
            ("nats://192.0.2.1:4222", None),
            ("nats://example.org", None),
        ] {
            let address: ClusterAddress = address.parse().unwrap();
            assert_eq!(address.listen_host().as_deref(), host, "{address}");
        }
    }
}
