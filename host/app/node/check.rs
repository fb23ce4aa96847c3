//! Checks of a valid config against the files and stores that it names, for `node doctor`.

use anyhow::{Context as _, ensure};
use compute_base::time::{system_clock, timestamp};
use compute_interface::access::{Exposure, ExposureError};
use compute_interface::tls::{ServerCertificate, Tls, certificate};

use super::DataDir;
use crate::config::Config;

impl DataDir {
    /// Returns the reasons why a node with this config would not start, or not work as configured.
    pub(crate) fn check_config(&self, config: &Config) -> Vec<anyhow::Error> {
        let mut checks = vec![
            self.check_certificate(config).context("`serve.tls_certificate`"),
            check_listen(config).context("`serve.listen`"),
        ];
        checks.extend(config.market.lane_names().map(|lane| {
            self.lane_guest(config, lane).map(drop).with_context(|| {
                format!(
                    "`market.prices.{lane}` names no workload, model or module of the owner; store \
                    one with this name, or remove the price"
                )
            })
        }));
        checks.into_iter().filter_map(Result::err).collect()
    }

    /// Reads the certificate and its key, if TLS is configured.
    pub(crate) fn certificate(&self, config: &Config) -> anyhow::Result<Option<ServerCertificate>> {
        let (Some(chain), Some(key)) = (&config.serve.tls_certificate, &config.serve.tls_key)
        else {
            return Ok(None);
        };
        Ok(Some(certificate(&self.path().join(chain), &self.path().join(key))?))
    }

    fn check_certificate(&self, config: &Config) -> anyhow::Result<()> {
        let tls = self.certificate(config)?.map(Tls::new).transpose()?;
        if let Some(end_seconds) = tls.and_then(|tls| tls.certificate_end_seconds()) {
            let end_ms = end_seconds.saturating_mul(1_000);
            let end = timestamp(end_ms);
            ensure!(end_ms > system_clock(), "the certificate expired at {end}; renew it");
        }
        Ok(())
    }
}

fn check_listen(config: &Config) -> anyhow::Result<()> {
    let listen = &config.serve.listen;
    let addresses = listen.resolve().with_context(|| format!("cannot resolve `{listen}`"))?;
    match Exposure::of(&addresses, &config.tokens()?, config.serve.tls_key.is_some(), false) {
        // The node may be started with `--behind-proxy`.
        Ok(_) | Err(ExposureError::NoTls(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
