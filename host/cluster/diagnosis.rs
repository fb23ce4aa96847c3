//! Diagnosis: why a node does not use a server that it has reached, and why it reaches none. Each
//! message names the remedy.

use std::net::IpAddr;

use crate::base::time::timestamp;

/// First version of the NATS server in which no user can enter the account of others
/// (CVE-2022-24450). The faults in the control of access that later versions had
/// (<https://advisories.nats.io>) need `no_auth_user` or deny rules, which `node cluster init` and
/// `node cluster invite` do not write.
const VERSION_MIN: [u32; 3] = [2, 7, 2];

/// A server, as its first message describes it.
#[derive(Clone, Debug, Default)]
pub struct ServerDescription {
    pub version: String,
    /// The address at which it listens, or that its owner lets it announce.
    pub host: String,
    /// This machine, as the server sees it.
    pub client: String,
    /// Longest message that it carries, in bytes; 0 if it does not say so.
    pub message_bytes_max: usize,
}

/// The access of this machine to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    /// Nobody needs a login, so nobody else may reach the server.
    Loopback,
    /// The server checks the login of each user.
    Login,
}

/// Returns why a server cannot be used. `bytes` is the length of the longest message.
pub fn refusal(server: &ServerDescription, protection: Protection, bytes: usize) -> Option<String> {
    let ServerDescription { version, host, client, message_bytes_max } = server;
    if protection == Protection::Loopback && !is_loopback(host) {
        let is_direct = client.is_empty() || is_loopback(client);
        let start = match is_direct {
            true => "`nats-server -a 127.0.0.1`",
            // Something between them passes the connection on: most often Docker, from a port.
            false => "`nats-server -a 127.0.0.1` (`docker run --network host nats -a 127.0.0.1`)",
        };
        return Some(format!(
            "it listens at `{host}` and lets everybody in, so other machines could read and change \
            the work of the cluster; start it with {start}, or make a cluster with credentials \
            (`node cluster init`)"
        ));
    }
    if protection == Protection::Login && is_old(version) {
        let [major, minor, patch] = VERSION_MIN;
        return Some(format!(
            "in its version, {version}, users can enter the accounts of others; install \
            {major}.{minor}.{patch} or later"
        ));
    }
    (1..bytes).contains(message_bytes_max).then(|| {
        format!(
            "it carries messages of {message_bytes_max} bytes at most, and a cluster needs {bytes}; \
            remove `max_payload` from its configuration"
        )
    })
}

/// Returns whether only this machine reaches a server that listens at `host`. Names other than
/// `localhost` can be ones that a server announces while it listens everywhere.
fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_local_name = host.eq_ignore_ascii_case("localhost");
    address.map_or(is_local_name, |address| address.to_canonical().is_loopback())
}

/// Returns whether a version is older than [`VERSION_MIN`], or is none.
fn is_old(version: &str) -> bool {
    let number = |text: &str| text.split('-').next().and_then(|text| text.parse().ok());
    let numbers: Option<Vec<u32>> = version.split('.').take(3).map(number).collect();
    numbers.is_none_or(|numbers| numbers[..] < VERSION_MIN[..])
}

/// Returns why a connection failed, as a message for the owner of this machine. `error` is the text
/// of the client library. The login, if there is one, expires at `expires_ms`.
pub fn failure(
    error: &str,
    protection: Protection,
    expires_ms: Option<u64>,
    now_ms: u64,
) -> String {
    let error = error.trim_start_matches("IO error: ").trim_start_matches("nats: ");
    if let Some((_, own)) = error.split_once("AuthError(") {
        return own.trim_end_matches(')').to_owned();
    }
    let is_login_refused =
        ["authorization", "authentication"].iter().any(|it| error.to_lowercase().contains(it));
    let certificate = error.split_once("invalid peer certificate: ").map(|(_, why)| why);
    if protection == Protection::Loopback && (is_login_refused || certificate.is_some()) {
        return "the server asks for a login; use a file of `node cluster invite`, and not the \
            server's address"
            .to_owned();
    }
    if is_login_refused {
        return match expires_ms {
            Some(expires_ms) if expires_ms <= now_ms => expired(expires_ms),
            _ if error.contains("Expired") => {
                "the access has expired, by the clock of the server; replace its file with a new \
                one (`node cluster invite`)"
                    .to_owned()
            }
            _ => "the server refuses this access: it was revoked, or is one of another cluster; \
                replace its file with a new one (`node cluster invite`)"
                .to_owned(),
        };
    }
    if let Some(why) = certificate {
        return format!(
            "the certificate of the server is not one of this cluster for this address ({why}); \
            start the server with the files of `node cluster init`"
        );
    }
    if error.contains("corrupt message") {
        return "the server does not speak TLS; start it with the configuration that `node cluster \
            init` wrote (`nats-server -c server.conf`)"
            .to_owned();
    }
    error.to_owned()
}

/// Says that an access has expired, and what to do.
pub fn expired(expires_ms: u64) -> String {
    let time = timestamp(expires_ms);
    format!("the access expired at {time}; replace its file with a new one (`node cluster invite`)")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(host: &str, version: &str) -> ServerDescription {
        let (host, version) = (host.to_owned(), version.to_owned());
        ServerDescription { version, host, client: "127.0.0.1".to_owned(), message_bytes_max: 0 }
    }

    #[test]
    fn a_server_without_logins_listens_at_loopback_only() {
        for (host, is_refused) in [
            ("127.0.0.1", false),
            ("127.8.8.8", false),
            ("::1", false),
            ("[::1]", false),
            ("::ffff:127.0.0.1", false),
            ("localhost", false),
            ("0.0.0.0", true),
            ("::", true),
            ("", true),
            ("10.0.0.5", true),
            ("nats.example.org", true),
        ] {
            let server = server(host, "2.15.1");
            let refused = refusal(&server, Protection::Loopback, 1);
            assert_eq!(refused.is_some(), is_refused, "{host:?}");
            assert!(refused.is_none_or(|why| why.contains("`nats-server -a 127.0.0.1`")));
            assert_eq!(refusal(&server, Protection::Login, 1), None, "{host:?}");
        }
        let container = ServerDescription { client: "172.17.0.1".into(), ..server("0.0.0.0", "") };
        let why = refusal(&container, Protection::Loopback, 1).unwrap();
        assert!(why.contains("docker run --network host"), "{why}");
    }

    #[test]
    fn only_versions_with_a_fault_that_matters_are_refused() {
        for (version, is_refused) in [
            ("2.7.1", true),
            ("2.7.2", false),
            ("2.9.10", false),
            ("2.11.16", false),
            ("2.12.7-beta.1", false),
            ("3.0.0", false),
            ("", true),
            ("new", true),
        ] {
            let server = server("127.0.0.1", version);
            let refused = refusal(&server, Protection::Login, 1).is_some();
            assert_eq!(refused, is_refused, "{version:?}");
            assert_eq!(refusal(&server, Protection::Loopback, 1), None, "{version:?}");
        }
    }

    #[test]
    fn a_server_must_carry_the_longest_message() {
        for (message_bytes_max, is_refused) in [(0, false), (9, true), (10, false)] {
            let server = ServerDescription { message_bytes_max, ..server("::1", "2.15.1") };
            let refused = refusal(&server, Protection::Loopback, 10);
            assert_eq!(refused.is_some(), is_refused, "{message_bytes_max}");
        }
    }

    /// The texts are those of async-nats 0.51 and rustls 0.23.
    #[test]
    fn a_refused_login_is_not_taken_for_a_broken_network() {
        let violation = "authorization violation: nats: authorization violation";
        let certificate = "IO error: invalid peer certificate: UnknownIssuer";
        let plain = "IO error: received corrupt message of type InvalidContentType";
        for (error, expires_ms, expected) in [
            (violation, Some(1_000), "expired at 1970-01-01T00:00:01.000Z"),
            (violation, Some(3_000), "revoked"),
            (violation, None, "revoked"),
            ("nats: User Authentication Expired", Some(3_000), "by the clock of the server"),
            ("failed signing nonce: AuthError(`a` is empty)", None, "`a` is empty"),
            (certificate, None, "is not one of this cluster for this address (UnknownIssuer)"),
            (plain, None, "does not speak TLS"),
            ("IO error: Connection refused", Some(1_000), "Connection refused"),
        ] {
            let why = failure(error, Protection::Login, expires_ms, 2_000);
            assert!(why.contains(expected), "{error}: {why}");
        }
        for error in [violation, certificate] {
            let why = failure(error, Protection::Loopback, None, 0);
            assert!(why.contains("asks for a login"), "{why}");
        }
    }
}
