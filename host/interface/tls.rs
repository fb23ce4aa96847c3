//! TLS for clients on the network.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::RwLock;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, RootCertStore, ServerConfig};
use tokio_rustls::TlsAcceptor;

use crate::base::private_file;
use crate::base::time::timestamp;
use crate::base::tls::crypto_provider;

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read the certificates in `{}`, which `serve.tls_certificate` names: \
    {cause}", path.display())]
    Certificate { path: PathBuf, cause: rustls::pki_types::pem::Error },
    #[error("`{}`, which `serve.tls_certificate` names, has no certificate", path.display())]
    NoCertificate { path: PathBuf },
    #[error("cannot read the private key in `{}`, which `serve.tls_key` names: \
    {cause}", path.display())]
    Key { path: PathBuf, cause: rustls::pki_types::pem::Error },
    #[error("`{}`, which has the private key of `serve.tls_key`, is not private: \
    {cause}", path.display())]
    Shared { path: PathBuf, cause: io::Error },
    #[error(
        "the private key in `{}`, which `serve.tls_key` names, is encrypted; decrypt it with \
        `openssl pkey -in {} -out KEY.pem`",
        path.display(),
        path.display()
    )]
    Encrypted { path: PathBuf },
    #[error("`{}`, which `serve.tls_key` names, has no private key", path.display())]
    NoKey { path: PathBuf },
    #[error(
        "the certificates in `{}` are in the wrong order: the private key belongs to number \
        {number}; put that certificate first, then those of its issuers",
        path.display()
    )]
    Order { path: PathBuf, number: usize },
    #[error(
        "the certificate in `{}` has version 1 of X.509, which clients refuse; make one of version \
        3, with extensions such as subjectAltName",
        path.display()
    )]
    Version1 { path: PathBuf },
    #[error("the private key in `{}` does not belong to the certificate in \
    `{}`", key.display(), certificate.display())]
    OtherKey { certificate: PathBuf, key: PathBuf },
    #[error(
        "cannot use the certificate of `serve.tls_certificate` with the private key of \
        `serve.tls_key`: {0}"
    )]
    Unusable(rustls::Error),
}

/// TLS with a certificate that can be replaced while connections use it.
#[derive(Clone)]
pub struct Tls {
    pub acceptor: TlsAcceptor,
    certificate: Arc<ServerCertificate>,
}

/// A certificate chain and its key, read and checked.
#[derive(Debug)]
pub struct ServerCertificate(RwLock<Arc<CertifiedKey>>);

impl Tls {
    pub fn new(certificate: ServerCertificate) -> Result<Self, TlsError> {
        let certificate = Arc::new(certificate);
        let provider = crypto_provider();
        let config =
            ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let config = config.map_err(TlsError::Unusable)?.with_no_client_auth();
        let mut config = config.with_cert_resolver(certificate.clone());
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Self { acceptor: TlsAcceptor::from(Arc::new(config)), certificate })
    }

    /// Returns the end of the certificate's validity, in seconds since 1970, if it can be read.
    pub fn certificate_end_seconds(&self) -> Option<u64> {
        let certified = self.certificate.0.read().clone();
        match refusal_at(certified.cert.first()?, Duration::MAX)? {
            CertificateError::ExpiredContext { not_after, .. } => Some(not_after.as_secs()),
            _ => None,
        }
    }

    /// Replaces the certificate for new connections.
    pub fn replace(&self, certificate: ServerCertificate) {
        let new = certificate.0.into_inner();
        *self.certificate.0.write() = new;
    }
}

impl ResolvesServerCert for ServerCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.read().clone())
    }
}

/// Reads a certificate chain and its key, both in PEM.
pub fn certificate(certificate: &Path, key: &Path) -> Result<ServerCertificate, TlsError> {
    let unreadable = |cause| TlsError::Certificate { path: certificate.to_owned(), cause };
    let chain = CertificateDer::pem_file_iter(certificate).map_err(unreadable)?;
    let chain = chain.collect::<Result<Vec<_>, _>>().map_err(unreadable)?;
    if chain.is_empty() {
        return Err(TlsError::NoCertificate { path: certificate.to_owned() });
    }
    let private = private_key(key)?;
    warn_of_validity(certificate, &chain[0]);
    let provider = crypto_provider();
    // Searches the bytes of each certificate for the public key. This also works for a certificate
    // that the library cannot parse.
    let public = provider
        .key_provider
        .load_private_key(private.clone_key())
        .ok()
        .and_then(|key| Some(key.public_key()?.to_vec()));
    let has_key = |certificate: &CertificateDer<'_>| {
        public
            .as_ref()
            .is_some_and(|public| certificate.windows(public.len()).any(|window| window == public))
    };
    let number = chain.iter().position(has_key).map_or(0, |index| index + 1);
    let certified =
        CertifiedKey::from_der(chain, private, &provider).map_err(|error| match error {
            _ if number > 1 => TlsError::Order { path: certificate.to_owned(), number },
            rustls::Error::InconsistentKeys(_) => {
                TlsError::OtherKey { certificate: certificate.to_owned(), key: key.to_owned() }
            }
            error if error.to_string().contains("UnsupportedCertVersion") => {
                TlsError::Version1 { path: certificate.to_owned() }
            }
            error => TlsError::Unusable(error),
        });
    Ok(ServerCertificate(RwLock::new(Arc::new(certified?))))
}

/// Markers of an encrypted key file: in PKCS #8, and in the older format.
const ENCRYPTED: [&str; 2] = ["-----BEGIN ENCRYPTED PRIVATE KEY-----", "Proc-Type: 4,ENCRYPTED"];

/// Largest file with a private key. It may also have the certificates.
const KEY_BYTES_MAX: u64 = 1 << 20;

fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    let failed = |cause| TlsError::Key { path: path.to_owned(), cause };
    let text = private_file::read_shared_secret(path, KEY_BYTES_MAX).map_err(|cause| {
        if private_file::is_not_private(&cause) {
            TlsError::Shared { path: path.to_owned(), cause }
        } else {
            failed(pem::Error::Io(cause))
        }
    })?;
    let contains = |marker: &str| text.windows(marker.len()).any(|at| at == marker.as_bytes());
    if ENCRYPTED.into_iter().any(contains) {
        return Err(TlsError::Encrypted { path: path.to_owned() });
    }
    PrivateKeyDer::from_pem_slice(&text).map_err(|cause| match cause {
        pem::Error::NoItemsFound => TlsError::NoKey { path: path.to_owned() },
        cause => failed(cause),
    })
}

/// Logs a warning if clients will refuse the certificate because of its dates. The node starts all
/// the same, because the clock of the machine may be wrong.
fn warn_of_validity(path: &Path, certificate: &CertificateDer<'_>) {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let (path, at) = (path.display(), |time: UnixTime| timestamp(time.as_secs() * 1000));
    match refusal_at(certificate, now) {
        Some(CertificateError::ExpiredContext { not_after, .. }) => tracing::warn!(
            "the certificate in `{path}` expired on {}, and clients will refuse it; renew it",
            at(not_after)
        ),
        Some(CertificateError::NotValidYetContext { not_before, .. }) => tracing::warn!(
            "the certificate in `{path}` is not valid before {}, and clients will refuse it; check \
            the clock of this machine",
            at(not_before)
        ),
        _ => {}
    }
}

/// Returns why a client that trusts nobody refuses the certificate at a time since 1970. Its dates
/// are checked before its issuer.
fn refusal_at(certificate: &CertificateDer<'_>, time: Duration) -> Option<CertificateError> {
    let (parsed, nobody) = (ParsedCertificate::try_from(certificate).ok()?, RootCertStore::empty());
    let time = UnixTime::since_unix_epoch(time);
    match verify_server_cert_signed_by_trust_anchor(&parsed, &nobody, &[], time, &[]) {
        Err(rustls::Error::InvalidCertificate(refusal)) => Some(refusal),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use tokio_rustls::TlsConnector;

    use super::*;

    const CERTIFICATE: &str = include_str!("../../tests/vectors/tls/certificate.pem");
    const EXPIRED: &str = include_str!("../../tests/vectors/tls/expired.pem");
    const OLD: &str = include_str!("../../tests/vectors/tls/version-1.pem");
    const OTHER: &str = include_str!("../../tests/vectors/tls/other.pem");
    const KEY: &str = include_str!("../../tests/vectors/tls/key.pem");
    const ENCRYPTED: &str = include_str!("../../tests/vectors/tls/encrypted.pem");
    const ENCRYPTED_OF_OLD: &str = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: \
    4,ENCRYPTED\n\nAAAA\n-----END RSA PRIVATE KEY-----\n";

    fn loaded(certificate: &str, key: &str) -> Result<(), String> {
        let (certificate_file, key_file) =
            (tempfile::NamedTempFile::new().unwrap(), tempfile::NamedTempFile::new().unwrap());
        std::fs::write(&certificate_file, certificate).unwrap();
        std::fs::write(&key_file, key).unwrap();
        super::certificate(certificate_file.path(), key_file.path())
            .map(drop)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn each_common_mistake_with_certificates_is_explained() {
        assert_eq!(loaded(CERTIFICATE, KEY), Ok(()));
        assert_eq!(loaded(&[CERTIFICATE, OTHER].concat(), KEY), Ok(()));
        assert_eq!(loaded(EXPIRED, KEY), Ok(()), "the clock may be wrong");
        for (certificate, key, expected) in [
            (
                &*[OTHER, CERTIFICATE].concat(),
                KEY,
                "in the wrong order: the private key belongs to number 2",
            ),
            (
                &*[OTHER, OTHER, CERTIFICATE].concat(),
                KEY,
                "in the wrong order: the private key belongs to number 3",
            ),
            (
                &*[OTHER, OLD].concat(),
                KEY,
                "in the wrong order: the private key belongs to number 2",
            ),
            (OLD, KEY, "has version 1 of X.509"),
            (OTHER, KEY, "does not belong to the certificate"),
            (CERTIFICATE, ENCRYPTED, "is encrypted; decrypt it"),
            (CERTIFICATE, ENCRYPTED_OF_OLD, "is encrypted; decrypt it"),
            (CERTIFICATE, CERTIFICATE, "has no private key"),
            (KEY, KEY, "has no certificate"),
            ("", KEY, "has no certificate"),
        ] {
            let error = loaded(certificate, key).unwrap_err();
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }

    #[test]
    fn the_validity_of_a_certificate_is_read() {
        let refusal = |pem: &str, seconds| {
            let certificate = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
            refusal_at(&certificate, Duration::from_secs(seconds)).unwrap()
        };
        let (begin, end) = (1_577_836_800, 1_609_459_200);
        let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let early =
            CertificateError::NotValidYetContext { time: at(begin - 1), not_before: at(begin) };
        assert_eq!(refusal(EXPIRED, begin - 1), early);
        assert_eq!(refusal(EXPIRED, begin), CertificateError::UnknownIssuer);
        let late = CertificateError::ExpiredContext { time: at(end + 1), not_after: at(end) };
        assert_eq!(refusal(EXPIRED, end + 1), late);
        let tls = Tls::new(read("certificate.pem")).unwrap();
        assert!(tls.certificate_end_seconds().is_some_and(|end| end > 4_000_000_000));
    }

    fn vectors(name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/tls").join(name)
    }

    fn read(name: &str) -> ServerCertificate {
        // A key that others may read is refused, and a git checkout does not preserve file modes.
        let key = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(
            key.path(),
            std::fs::read(vectors(&name.replace("certificate", "key"))).unwrap(),
        )
        .unwrap();
        certificate(&vectors(name), key.path()).unwrap()
    }

    /// Returns true if a client that trusts only this certificate can connect.
    async fn connects(tls: &Tls, name: &str) -> bool {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(vectors(name)).unwrap()).unwrap();
        let provider = crypto_provider();
        let client = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions();
        let client = TlsConnector::from(Arc::new(
            client.unwrap().with_root_certificates(roots).with_no_client_auth(),
        ));
        let (near, far) = tokio::io::duplex(64 << 10);
        let (connected, _) = tokio::join!(
            client.connect("localhost".try_into().unwrap(), near),
            tls.acceptor.accept(far)
        );
        connected.is_ok()
    }

    #[tokio::test]
    async fn a_replaced_certificate_is_used_for_new_connections() {
        const FORMER: &str = "certificate.pem";
        const RENEWED: &str = "renewed-certificate.pem";
        let tls = Tls::new(read(FORMER)).unwrap();
        assert!(connects(&tls, FORMER).await && !connects(&tls, RENEWED).await);
        tls.replace(read(RENEWED));
        assert!(connects(&tls, RENEWED).await && !connects(&tls, FORMER).await);
    }
}
