//! A new cluster: the configuration of its servers, and the credentials of its nodes.
//!
//! The servers need no list of users. Each user has a JWT that says what it may do, signed by the
//! key of the cluster, as "Decentralized JWT Authentication" in the documentation of NATS says.
//! Only this file names `rcgen`.

use std::time::Duration;

use data_encoding::BASE64URL_NOPAD;
use nkeys::{KeyPair, KeyPairType};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair as CertificateKey,
};
use serde_json::{Value, json};

use super::access::{ClusterAccess, Login};
use super::connection::ClusterAddress;
use crate::base::random::random_bytes;
use crate::digest::Digest;
use crate::job::OwnerName;

pub struct NewCluster {
    /// Configuration of a server, which names the files below.
    pub server_config: String,
    /// The servers' certificate and its key, in PEM.
    pub server_certificate: String,
    pub server_key: String,
    /// Access for the nodes that accept slices.
    pub access: ClusterAccess,
}

/// Port at which the servers of a cluster reach each other.
const ROUTE_PORT: u16 = 6222;

/// File names of the servers' certificate and key.
pub const CERTIFICATE_FILE: &str = "server.pem";
pub const KEY_FILE: &str = "server.key";

#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    #[error("cannot make the keys of the cluster: {0}")]
    Keys(String),
    #[error("this access cannot invite others; use the file that `node cluster init` wrote")]
    CannotInvite,
}

fn keys(error: impl ToString) -> SetupError {
    SetupError::Keys(error.to_string())
}

impl NewCluster {
    /// Makes a cluster whose servers have these addresses.
    pub fn new(servers: ClusterAddress, directory: &str) -> Result<Self, SetupError> {
        let (operator, account) = (key(KeyPairType::Operator)?, key(KeyPairType::Account)?);
        // An account of the server itself, without users.
        let system = key(KeyPairType::Account)?;
        let operator_claims = json!({
            "type": "operator", "version": 2, "system_account": system.public_key(),
        });
        let unlimited = json!({
            "subs": -1, "data": -1, "payload": -1, "imports": -1, "exports": -1, "wildcards": true,
            "conn": -1, "leaf": -1,
        });
        let account_claims = json!({ "type": "account", "version": 2, "limits": unlimited });
        let operator_jwt = jwt(&operator, &operator, "cluster", None, &operator_claims)?;
        let account_jwt = jwt(&operator, &account, "cluster", None, &account_claims)?;
        let system_jwt = jwt(&operator, &system, "system", None, &account_claims)?;

        let authority_key = CertificateKey::generate().map_err(keys)?;
        let mut authority = CertificateParams::default();
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        authority.distinguished_name.push(DnType::CommonName, "authority of a cluster");
        let authority = CertifiedIssuer::self_signed(authority, authority_key).map_err(keys)?;
        let server_key = CertificateKey::generate().map_err(keys)?;
        let server = CertificateParams::new(servers.hosts()).map_err(keys)?;
        let server = server.signed_by(&server_key, &authority).map_err(keys)?;

        let nodes = json!({ "pub": {}, "sub": {} });
        let login = login(&account, &OwnerName::nodes(), None, nodes, authority.pem())?;
        let issuer = Some(account.seed().map_err(keys)?);
        let login = Login { issuer, ..login };
        let (port, account, system) = (servers.port(), account.public_key(), system.public_key());
        let host = servers.listen_host().map(|host| format!("host: \"{host}\"\n"));
        let host = host.unwrap_or_default();
        let server_config = format!(
            "# NATS server of a cluster: nats-server -c server.conf\n\
            # Without `host`, it listens at all addresses of its machine.\n\
            port: {port}\n{host}\
            tls {{\n  \
              cert_file: \"{directory}/{CERTIFICATE_FILE}\"\n  \
              key_file: \"{directory}/{KEY_FILE}\"\n\
            }}\n\
            # Only users with a JWT of this cluster get in.\n\
            operator: {operator_jwt}\n\
            system_account: {system}\n\
            resolver: MEMORY\n\
            resolver_preload: {{\n  \
              {account}: {account_jwt}\n  \
              {system}: {system_jwt}\n\
            }}\n{}",
            routes(&servers, &host, directory)
        );
        Ok(Self {
            server_config,
            // The CA is there for the servers, which check each other.
            server_certificate: server.pem() + &authority.pem(),
            server_key: server_key.serialize_pem(),
            access: ClusterAccess {
                servers,
                owner: OwnerName::nodes(),
                login: Some(login),
                file: None,
            },
        })
    }
}

/// Returns the part of the configuration by which several servers find each other.
fn routes(servers: &ClusterAddress, host: &str, directory: &str) -> String {
    let hosts = servers.hosts();
    if hosts.len() < 2 {
        return String::new();
    }
    let route = |host: &String| match host.contains(':') {
        true => format!("    \"nats-route://[{host}]:{ROUTE_PORT}\"\n"),
        false => format!("    \"nats-route://{host}:{ROUTE_PORT}\"\n"),
    };
    let routes: String = hosts.iter().map(route).collect();
    format!(
        "cluster {{\n  \
          name: cluster\n  \
          port: {ROUTE_PORT}\n  {host}  \
          routes: [\n{routes}  ]\n  \
          tls {{\n    \
            cert_file: \"{directory}/{CERTIFICATE_FILE}\"\n    \
            key_file: \"{directory}/{KEY_FILE}\"\n    \
            ca_file: \"{directory}/{CERTIFICATE_FILE}\"\n    \
            verify: true\n  \
          }}\n\
        }}\n"
    )
}

/// Makes the access for the members of an owner. `expires` is a time since 1970.
pub fn invite(
    access: &ClusterAccess,
    owner: OwnerName,
    expires: Duration,
) -> Result<ClusterAccess, SetupError> {
    let own = access.login.as_ref();
    let issuer = own.and_then(|login| login.issuer.as_ref()).ok_or(SetupError::CannotInvite)?;
    let account = KeyPair::from_seed(issuer).map_err(keys)?;
    // The subjects of `message`. A member reads and writes only what its owner's members may.
    let permissions = json!({
        "pub": { "allow": [format!("cluster.beat.{owner}.*"), format!("cluster.node.*.{owner}.*")] },
        "sub": {
            "allow": ["cluster.who", format!("cluster.member.{owner}.*"), format!("_INBOX_{owner}.>")],
        },
        // The permission to reply to a message, once.
        "resp": { "max": 1, "ttl": 60_000_000_000_u64 },
    });
    let authority = own.map(|login| login.authority.clone()).unwrap_or_default();
    let login = login(&account, &owner, Some(expires), permissions, authority)?;
    Ok(ClusterAccess { servers: access.servers.clone(), owner, login: Some(login), file: None })
}

fn login(
    account: &KeyPair,
    owner: &OwnerName,
    expires: Option<Duration>,
    mut permissions: Value,
    authority: String,
) -> Result<Login, SetupError> {
    let user = key(KeyPairType::User)?;
    let all = json!({ "type": "user", "version": 2, "subs": -1, "data": -1, "payload": -1 });
    for (name, value) in all.as_object().into_iter().flatten() {
        permissions[name] = value.clone();
    }
    let jwt = jwt(account, &user, &owner.to_string(), expires, &permissions)?;
    Ok(Login { authority, jwt, seed: user.seed().map_err(keys)?, issuer: None })
}

fn key(kind: KeyPairType) -> Result<KeyPair, SetupError> {
    KeyPair::new_from_raw(kind, random_bytes().map_err(keys)?).map_err(keys)
}

/// Returns a JWT in the format of NATS, signed with ed25519.
fn jwt(
    issuer: &KeyPair,
    subject: &KeyPair,
    name: &str,
    expires: Option<Duration>,
    permissions: &Value,
) -> Result<String, SetupError> {
    let mut claims = json!({
        "iat": crate::base::time::system_clock() / 1_000,
        "iss": issuer.public_key(),
        "name": name,
        "sub": subject.public_key(),
        "nats": permissions,
    });
    if let Some(expires) = expires {
        claims["exp"] = json!(expires.as_secs());
    }
    claims["jti"] = json!(Digest::of(claims.to_string().as_bytes()).to_string());
    let header = json!({ "typ": "JWT", "alg": "ed25519-nkey" });
    let encode = |value: &Value| BASE64URL_NOPAD.encode(value.to_string().as_bytes());
    let signed = format!("{}.{}", encode(&header), encode(&claims));
    let signature = issuer.sign(signed.as_bytes()).map_err(keys)?;
    Ok(format!("{signed}.{}", BASE64URL_NOPAD.encode(&signature)))
}
