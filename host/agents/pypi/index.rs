//! A client of simple package indexes (PEP 503), for machines without a working pip or uv.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use reqwest::header::{LOCATION, RETRY_AFTER};
use reqwest::redirect::Policy;
use reqwest::{Client, Response, StatusCode, Url};

use super::BYTES_MAX;
use super::settings::{IndexSettings, add_netrc_credentials};
use crate::python_data::Wheel;
use compute_base::http_client;
use compute_interface::client;

const PYPI: &str = "https://pypi.org/simple";

/// Read timeout. Some mirrors are slow at the first request for a file.
const PAUSE_MAX: Duration = Duration::from_secs(120);

/// As many as uv follows.
const REDIRECTS_MAX: usize = 10;

/// The pause before each retry, unless the server names one.
const RETRY_SECONDS: [u64; 4] = [0, 1, 2, 4];

/// Longest `Retry-After` that a user is kept waiting for.
const RETRY_SECONDS_MAX: u64 = 30;

/// Downloads a wheel from the first index that has it. PyPI is asked only if no index replaces it,
/// and each extra index has answered 404.
pub fn download(wheel: &Wheel, settings: [&IndexSettings; 2]) -> anyhow::Result<Vec<u8>> {
    if let Some(refusal) = settings.iter().find_map(|it| it.refusal.as_ref()) {
        bail!("{refusal}");
    }
    let runtime = client::runtime()?;
    let ask =
        |address: &str| runtime.block_on(async { IndexClient::new(address, wheel)?.wheel().await });
    let mut may_ask_pypi = settings.iter().all(|it| it.main.is_none());
    let mut failures = Vec::new();
    for address in settings.iter().flat_map(|it| it.extra.iter().chain(&it.main)) {
        let error = match ask(address) {
            Ok(content) => return Ok(content),
            Err(error) => error,
        };
        let status = error.downcast_ref().and_then(reqwest::Error::status);
        may_ask_pypi &= status == Some(StatusCode::NOT_FOUND);
        failures.push(format!("{error:#}"));
    }
    ensure!(may_ask_pypi, "{}", failures.join("; "));
    ask(PYPI)
}

/// Its errors name only the origin, because any other part of a URL can have a secret.
struct IndexClient {
    client: Client,
    /// The package's page, with the credentials of the index.
    page: Url,
    file: &'static str,
}

impl IndexClient {
    fn new(address: &str, wheel: &Wheel) -> anyhow::Result<Self> {
        let page = Url::parse(&format!("{}/{}/", address.trim_end_matches('/'), wheel.release().0));
        let page = page.ok().filter(|url| ["http", "https"].contains(&url.scheme()));
        let mut page = page.context("the address of the package index is no HTTP URL")?;
        add_netrc_credentials(&mut page, address != PYPI);
        let client = http_client::downloads()?.redirect(Policy::none()).read_timeout(PAUSE_MAX);
        Ok(Self { client: client.build()?, page, file: wheel.file })
    }

    async fn wheel(&self) -> anyhow::Result<Vec<u8>> {
        let index = || format!("the index at {}", self.page.origin().ascii_serialization());
        let mut url = self.page.clone();
        let links = self.get(&mut url).await.with_context(index)?;
        let links = String::from_utf8_lossy(&links);
        let is_wheel =
            |link: &&str| link.split(['#', '?']).next().is_some_and(|it| it.ends_with(self.file));
        let link = links.split(['"', '\'']).find(is_wheel);
        let link = link.with_context(|| format!("{} has no `{}`", index(), self.file))?;
        self.get(&mut url.join(&link.replace("&amp;", "&"))?).await.with_context(index)
    }

    /// Returns the body at `url`, which becomes the address after all redirects.
    async fn get(&self, url: &mut Url) -> anyhow::Result<Vec<u8>> {
        let mut pauses = RETRY_SECONDS.into_iter();
        loop {
            let mut wanted = None;
            let attempt = async {
                let response = self.follow(url).await?;
                let header = response.headers().get(RETRY_AFTER);
                wanted = header.and_then(|it| it.to_str().ok()?.parse::<u64>().ok());
                body_of(response).await
            };
            let error = match attempt.await {
                Ok(body) => return Ok(body),
                Err(error) => error.downcast::<reqwest::Error>()?.without_url(),
            };
            let is_transient = match error.status() {
                Some(status) => matches!(status.as_u16(), 408 | 429 | 500..),
                None => !error.is_connect() && !error.is_builder() && !error.is_timeout(),
            };
            let pause = pauses.next().filter(|_| is_transient).ok_or(error)?;
            let seconds = wanted.unwrap_or(pause).min(RETRY_SECONDS_MAX);
            tokio::time::sleep(Duration::from_secs(seconds)).await;
        }
    }

    async fn follow(&self, url: &mut Url) -> anyhow::Result<Response> {
        for _ in 0..=REDIRECTS_MAX {
            let response = self.client.get(self.with_credentials(url)).send().await?;
            match response.headers().get(LOCATION).filter(|_| response.status().is_redirection()) {
                Some(location) => *url = url.join(location.to_str()?)?,
                None => return Ok(response),
            }
        }
        bail!("it redirects more than {REDIRECTS_MAX} times")
    }

    /// Only the origin of the index gets its credentials. reqwest moves them to a header.
    fn with_credentials(&self, url: &Url) -> Url {
        let mut url = url.clone();
        if url.origin() == self.page.origin() && url.password().is_none() {
            // The setters fail only for a URL without a host.
            let _ = url.set_username(self.page.username());
            let _ = url.set_password(self.page.password());
        } else if url.scheme() == "https" {
            add_netrc_credentials(&mut url, false);
        }
        url
    }
}

async fn body_of(response: Response) -> anyhow::Result<Vec<u8>> {
    let mut response = response.error_for_status()?;
    let mut body = Vec::new();
    while let Some(piece) = response.chunk().await? {
        body.extend_from_slice(&piece);
        ensure!(body.len() as u64 <= BYTES_MAX, "it sends over {BYTES_MAX} bytes");
    }
    Ok(body)
}
