//! TLS of the courier's listener, in which a node's key takes the place of a certificate authority.
//!
//! The listener creates a self-signed certificate with a key of its own, and keeps both in memory.
//! The node's key signs the certificate's DER bytes. That signature travels in a voucher, which is
//! stapled to the certificate in the place of an OCSP response:
//!
//! ```text
//! SIGNATURE     128 hexadecimal digits, and a line feed
//! ROTATION      each after an empty line: the statements that lead to the key, oldest first
//! ```
//!
//! A carrier checks no name and no date. Rotations let it connect, but never change its pinned key,
//! because the thief of a former key can sign one too.

use std::sync::Arc;

use compute_base::tls::crypto_provider;
use parking_lot::Mutex;
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, PeerIncompatible, ServerConfig,
    SignatureScheme,
};

use crate::key::{Keyring, NodeKey, PublicKey, Rotation, Signer};

const CONTEXT: &str = "compute-host courier tls certificate v1";

/// Maximum number of rotations in a voucher. Each adds some 500 bytes to every handshake.
const ROTATIONS_MAX: usize = 16;

/// Error of a handshake with a server for whose certificate the pinned key does not vouch.
pub(crate) const NOT_VOUCHED: Error =
    Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure);

/// Returns the configuration of a listener. Its certificate is renewed when the node's key changes.
pub fn server_config(signer: Arc<Signer>, keyring: Keyring) -> anyhow::Result<ServerConfig> {
    let current = Mutex::new(VouchedCertificate::new(&signer.key(), &keyring)?);
    let mut config = ServerConfig::builder_with_provider(crypto_provider())
        .with_protocol_versions(&[&TLS13])?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(CertificateRenewer { signer, keyring, current }));
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// Returns the configuration of a client that connects only to the node with the key `pinned`.
pub fn client_config(pinned: PublicKey) -> Result<ClientConfig, Error> {
    let provider = crypto_provider();
    let algorithms = provider.signature_verification_algorithms;
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(VoucherVerifier { pinned, algorithms }))
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    Ok(config)
}

#[derive(Debug)]
struct VouchedCertificate {
    vouched_by: PublicKey,
    certified: Arc<CertifiedKey>,
}

impl VouchedCertificate {
    fn new(key: &NodeKey, keyring: &Keyring) -> anyhow::Result<Self> {
        let made = rcgen::generate_simple_self_signed(["courier.invalid".to_owned()])?;
        let certificate = made.cert.der().clone();
        let voucher = voucher(key, &certificate, &rotations_to(key.public(), keyring));
        let private = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
        let mut certified = CertifiedKey::from_der(vec![certificate], private, &crypto_provider())?;
        certified.ocsp = Some(voucher.into_bytes());
        Ok(Self { vouched_by: key.public(), certified: Arc::new(certified) })
    }
}

/// Returns the last rotations that lead to `key`, oldest first. Their dates may be wrong, so the
/// keys give the order.
fn rotations_to(mut key: PublicKey, keyring: &Keyring) -> Vec<Rotation> {
    let former = keyring.former().unwrap_or_else(|error| {
        tracing::warn!("peers that pin a former key cannot connect to the courier: {error}");
        Vec::new()
    });
    let mut rotations = Vec::new();
    while rotations.len() < ROTATIONS_MAX
        && let Some(retired) = former.iter().find(|retired| retired.rotation.successor() == key)
    {
        key = retired.rotation.former();
        rotations.insert(0, retired.rotation.clone());
    }
    rotations
}

fn voucher(key: &NodeKey, certificate: &[u8], rotations: &[Rotation]) -> String {
    let mut paragraphs = vec![format!("{}\n", key.sign(CONTEXT, certificate))];
    paragraphs.extend(rotations.iter().map(Rotation::to_text));
    paragraphs.join("\n")
}

/// Returns whether `key`, or its last successor in the voucher, has signed the certificate.
fn vouches(mut key: PublicKey, certificate: &[u8], voucher: &[u8]) -> bool {
    let mut paragraphs = str::from_utf8(voucher).unwrap_or_default().trim_end().split("\n\n");
    let Some(Ok(signature)) = paragraphs.next().map(str::parse) else { return false };
    for paragraph in paragraphs.take(ROTATIONS_MAX) {
        let Ok(rotation) = Rotation::read(format!("{paragraph}\n").as_bytes()) else {
            return false;
        };
        if rotation.former() == key {
            key = rotation.successor();
        }
    }
    key.verifies(CONTEXT, certificate, &signature)
}

#[derive(Debug)]
struct CertificateRenewer {
    signer: Arc<Signer>,
    keyring: Keyring,
    current: Mutex<VouchedCertificate>,
}

impl ResolvesServerCert for CertificateRenewer {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let mut current = self.current.lock();
        let key = self.signer.key();
        if current.vouched_by != key.public() {
            match VouchedCertificate::new(&key, &self.keyring) {
                Ok(renewed) => *current = renewed,
                Err(error) => tracing::error!("cannot renew the courier's certificate: {error}"),
            }
        }
        Some(current.certified.clone())
    }
}

#[derive(Debug)]
struct VoucherVerifier {
    pinned: PublicKey,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for VoucherVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        stapled: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !vouches(self.pinned, certificate, stapled) {
            return Err(NOT_VOUCHED);
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use rustls::sign::SingleCertAndKey;
    use rustls::{ClientConnection, ServerConnection};

    use super::*;

    fn key(seed: u8) -> NodeKey {
        NodeKey::from_secret([seed; 32])
    }

    fn handshake(pinned: PublicKey, certified: CertifiedKey) -> Result<(), Error> {
        let config = ServerConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
        let mut server = ServerConnection::new(Arc::new(config))?;
        let name = "bob".try_into().unwrap();
        let mut client = ClientConnection::new(Arc::new(client_config(pinned)?), name)?;
        let mut bytes = Vec::new();
        client.write_tls(&mut bytes).unwrap();
        server.read_tls(&mut &bytes[..]).unwrap();
        server.process_new_packets()?;
        bytes.clear();
        server.write_tls(&mut bytes).unwrap();
        let mut rest = &bytes[..];
        while client.is_handshaking() {
            assert_ne!(client.read_tls(&mut rest).unwrap(), 0);
            client.process_new_packets()?;
        }
        Ok(())
    }

    #[test]
    fn a_voucher_leads_only_from_a_key_to_its_successors() {
        let rotations = [1, 2].map(|seed| Rotation::sign(&key(seed), 0, &key(seed + 1), 0));
        let signature = key(3).sign("compute-host courier tls certificate v1", b"DER");
        let [first, second] = rotations.each_ref().map(Rotation::to_text);
        let valid = format!("{signature}\n\n{first}\n{second}");
        assert_eq!(voucher(&key(3), b"DER", &rotations), valid);
        let accepts = |seed, text: &str| vouches(key(seed).public(), b"DER", text.as_bytes());
        assert_eq!([1, 2, 3, 4].map(|seed| accepts(seed, &valid)), [true, true, true, false]);
        assert!(!accepts(3, &voucher(&key(2), b"DER", &rotations)), "a former key signs");
        assert!(!accepts(1, &voucher(&key(3), b"DER", &rotations[1..])), "a gap");
        assert!(!accepts(1, &valid.replace("made 0", "made 1")));
        for length in (0..valid.len() - 1).step_by(43) {
            assert!(!accepts(1, &valid[..length]), "{length}");
        }
    }

    #[test]
    fn a_copied_voucher_or_certificate_is_refused() {
        let state = tempfile::tempdir().unwrap();
        let keyring = Keyring::new(state.path().to_owned());
        let new =
            |seed| (*VouchedCertificate::new(&key(seed), &keyring).unwrap().certified).clone();
        let connect = |certified| handshake(key(1).public(), certified);
        assert_eq!(connect(new(1)), Ok(()));
        assert_eq!(connect(CertifiedKey { ocsp: None, ..new(1) }), Err(NOT_VOUCHED));
        assert_eq!(connect(CertifiedKey { ocsp: new(1).ocsp, ..new(2) }), Err(NOT_VOUCHED));
        let without_secret = CertifiedKey { key: new(2).key, ..new(1) };
        assert_eq!(connect(without_secret), Err(CertificateError::BadSignature.into()));
    }

    #[test]
    fn the_last_rotations_count_whatever_their_dates() {
        let state = tempfile::tempdir().unwrap();
        let keyring = Keyring::new(state.path().to_owned());
        let times = (0..=ROTATIONS_MAX as u64).map(|n| UNIX_EPOCH + Duration::from_secs(n % 3));
        let former: Vec<_> = times.map(|now| keyring.rotate(now).unwrap().rotation).collect();
        let key = keyring.node_key(UNIX_EPOCH).unwrap().0;
        let certified = VouchedCertificate::new(&key, &keyring).unwrap().certified;
        assert_eq!(handshake(former[1].former(), (*certified).clone()), Ok(()));
        assert_eq!(handshake(former[0].former(), (*certified).clone()), Err(NOT_VOUCHED));
    }
}
