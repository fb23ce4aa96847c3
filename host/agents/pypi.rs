//! Fetches pinned wheels. `pip` does it if it is installed, because it knows the user's mirrors.

use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use data_encoding::HEXLOWER;
use reqwest::{Client, Url};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use compute_base::http_client;
use compute_batch::files;
use compute_interface::client;
use compute_python_data::Wheel;

const INDEX: &str = "https://pypi.org/simple";
const INDEX_VARIABLES: [&str; 3] = ["PIP_INDEX_URL", "UV_DEFAULT_INDEX", "UV_INDEX_URL"];

/// Longest wheel, and longest page of an index.
const BYTES_MAX: u64 = 256 << 20;

/// Read timeout. Some mirrors are slow at the first request for a file.
const PAUSE_MAX: Duration = Duration::from_secs(120);

/// Returns the checked content of each wheel. Those among the `given` files are not fetched.
pub fn fetch(wheels: &[Wheel], given: &[PathBuf]) -> anyhow::Result<Vec<Vec<u8>>> {
    let mut contents = vec![None; wheels.len()];
    for path in given {
        let content = read(path)?;
        let digest = sha256(&content);
        let Some(index) = wheels.iter().position(|wheel| wheel.sha256 == digest) else {
            bail!("`{}` is none of {}: its SHA-256 is {digest}", path.display(), names(wheels));
        };
        contents[index] = Some(content);
    }
    let is_missing = |(wheel, content): (_, &Option<_>)| content.is_none().then_some(wheel);
    let missing: Vec<&Wheel> = wheels.iter().zip(&contents).filter_map(is_missing).collect();
    let fetched = fetch_all(&missing).with_context(|| {
        format!("cannot fetch {}; without a network, name the files by --wheel", names(missing))
    });
    let mut fetched = fetched?.into_iter();
    Ok(contents.into_iter().filter_map(|content| content.or_else(|| fetched.next())).collect())
}

fn fetch_all(wheels: &[&Wheel]) -> anyhow::Result<Vec<Vec<u8>>> {
    let links = env::var("PIP_FIND_LINKS").unwrap_or_default();
    let downloads = TempDir::new().context("cannot make a temporary directory")?;
    let directories = links.split_whitespace().map(Path::new).chain([downloads.path()]);
    let find = |wheel: &Wheel| {
        directories.clone().map(|directory| directory.join(wheel.file)).find(|path| path.is_file())
    };
    let absent: Vec<&Wheel> = wheels.iter().copied().filter(|it| find(it).is_none()).collect();
    if !absent.is_empty() {
        try_pip(&absent, downloads.path())?;
    }
    let checked = |wheel: &&Wheel| {
        let content = match find(wheel) {
            Some(path) => read(&path)?,
            None => client::runtime()?.block_on(download(wheel))?,
        };
        let digest = sha256(&content);
        ensure!(digest == wheel.sha256, "`{}` has the unexpected SHA-256 {digest}", wheel.file);
        Ok(content)
    };
    wheels.iter().map(checked).collect()
}

/// Downloads wheels into a directory. Does nothing if there is no `pip`.
fn try_pip(wheels: &[&Wheel], directory: &Path) -> anyhow::Result<()> {
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "download", "--dest"]).arg(directory);
    // A wheel runs no code when it is fetched, as the build of a source archive would.
    pip.args(["--quiet", "--no-deps", "--only-binary=:all:", "--disable-pip-version-check"]);
    // Nothing is installed, so neither the version nor the environment of this Python matters.
    pip.arg("--ignore-requires-python").env("PIP_REQUIRE_VIRTUALENV", "0");
    for (package, version) in wheels.iter().map(|wheel| wheel.release()) {
        pip.arg(format!("{package}=={version}"));
    }
    let Ok(output) = pip.stdin(Stdio::null()).output() else { return Ok(()) };
    let said = String::from_utf8_lossy(&output.stderr);
    let last = said.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default();
    ensure!(output.status.success() || last.ends_with("No module named pip"), "pip says: {last}");
    Ok(())
}

/// Finds a wheel on its package's page of a simple index (PEP 503).
async fn download(wheel: &Wheel) -> anyhow::Result<Vec<u8>> {
    let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
    ensure!(variable("PIP_NO_INDEX").is_none(), "PIP_NO_INDEX is set");
    let index = INDEX_VARIABLES.into_iter().find_map(variable).unwrap_or_else(|| INDEX.to_owned());
    let page = Url::parse(&format!("{}/{}/", index.trim_end_matches('/'), wheel.release().0));
    let page = page.context("the address of the package index is no URL")?;
    let client = http_client::downloads()?.read_timeout(PAUSE_MAX).build()?;
    let links = String::from_utf8_lossy(&get(&client, page.clone()).await?).into_owned();
    let is_wheel =
        |link: &&str| link.split(['#', '?']).next().is_some_and(|it| it.ends_with(wheel.file));
    let link = links.split(['"', '\'']).find(is_wheel);
    let link = link.with_context(|| format!("the package index has no `{}`", wheel.file))?;
    get(&client, page.join(&link.replace("&amp;", "&"))?).await
}

async fn get(client: &Client, url: Url) -> anyhow::Result<Vec<u8>> {
    let mut response = client.get(url).send().await?.error_for_status()?;
    let mut body = Vec::new();
    while let Some(piece) = response.chunk().await? {
        body.extend(piece);
        ensure!(body.len() as u64 <= BYTES_MAX, "the package index sends over {BYTES_MAX} bytes");
    }
    Ok(body)
}

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    files::read_up_to(path, BYTES_MAX).with_context(|| format!("cannot read `{}`", path.display()))
}

fn sha256(content: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(content))
}

fn names<'a>(wheels: impl IntoIterator<Item = &'a Wheel>) -> String {
    wheels.into_iter().map(|wheel| format!("`{}`", wheel.file)).collect::<Vec<_>>().join(", ")
}
