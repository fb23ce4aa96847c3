//! The cryptography of all TLS connections.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// Each configuration names its provider, so no process-wide default is read or set.
#[allow(deprecated, reason = "`ring` has no post-quantum key exchange, but builds far sooner")]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
