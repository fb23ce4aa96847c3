//! HTTP client for requests to other machines.

use std::time::Duration;

use reqwest::ClientBuilder;
use rustls_platform_verifier::BuilderVerifierExt as _;

use crate::tls::crypto_provider;

/// Time limit to connect. A machine that needs longer counts as unreachable.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Redirects of one download. The Hugging Face Hub redirects a large file to its storage servers.
const REDIRECTS_MAX: usize = 10;

/// Returns a client that follows no redirect and uses no proxy, because either would bring the
/// request to a machine that nobody has named. It never retries. Reads the system's root
/// certificates once; without any, `https` addresses cannot be reached.
pub fn builder() -> Result<ClientBuilder, rustls::Error> {
    Ok(builder_with(tls()?))
}

/// Returns a client as [`builder`] does, which trusts only the servers that `tls` accepts.
pub fn builder_with(tls: rustls::ClientConfig) -> ClientBuilder {
    plain(tls).redirect(reqwest::redirect::Policy::none()).no_proxy()
}

/// Returns a client for public files. It follows redirects, and uses the proxy that the user's
/// environment names.
pub fn downloads() -> Result<ClientBuilder, rustls::Error> {
    Ok(plain(tls()?).redirect(reqwest::redirect::Policy::limited(REDIRECTS_MAX)))
}

fn plain(tls: rustls::ClientConfig) -> ClientBuilder {
    ClientBuilder::new()
        .tls_backend_preconfigured(tls)
        .retry(reqwest::retry::never())
        .http1_only()
        .tcp_nodelay(true)
        .connect_timeout(CONNECT_TIMEOUT)
}

fn tls() -> Result<rustls::ClientConfig, rustls::Error> {
    let provider = crypto_provider();
    let builder = || {
        rustls::ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
    };
    // A machine without root certificates can still reach its neighbours without TLS.
    let mut config = match builder()?.with_platform_verifier() {
        Ok(builder) => builder.with_no_client_auth(),
        Err(_) => {
            builder()?.with_root_certificates(rustls::RootCertStore::empty()).with_no_client_auth()
        }
    };
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}
