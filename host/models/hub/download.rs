//! Resumable download of one file from the Hub. It has a temporary name until it is complete
//! and has its checksum.

use std::fs::{self, File, OpenOptions};
use std::io::{Seek as _, SeekFrom, Write as _};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, bail};
use compute_interface::terminal::progress_bar;
use indicatif::ProgressBar;
use reqwest::{Response, StatusCode};

use super::checksum::Checksum;
use super::retry::HubRetries;

const UNFINISHED: &str = ".incomplete";

pub struct Download {
    path: PathBuf,
    unfinished: PathBuf,
    file: File,
    name: String,
    checksum: Checksum,
}

impl Download {
    /// Opens the unfinished file, and waits while another command fetches it. Returns `None` if the
    /// whole file is there. Removes a file of that name with another checksum.
    pub fn begin(folder: &Path, name: &str, checksum: Checksum) -> anyhow::Result<Option<Self>> {
        // The Hub names the files.
        if !Path::new(name).components().all(|part| matches!(part, Component::Normal(_))) {
            bail!("the Hub names a file `{name}`, which lies outside of the model's folder");
        }
        let path = folder.join(name);
        let mut unfinished = path.clone().into_os_string();
        unfinished.push(UNFINISHED);
        let unfinished = PathBuf::from(unfinished);
        if path.is_file() {
            if checksum.matches(&path)? {
                return Ok(None);
            }
            fs::remove_file(&path)
                .with_context(|| format!("cannot remove the damaged file `{}`", path.display()))?;
        }
        let opened = || {
            fs::create_dir_all(path.parent().unwrap_or(folder))?;
            let options = OpenOptions::new().create(true).truncate(false).write(true).clone();
            let file = options.open(&unfinished)?;
            file.lock()?;
            Ok::<_, std::io::Error>(file)
        };
        let file = opened().with_context(|| format!("cannot write `{}`", unfinished.display()))?;
        if path.is_file() {
            return Ok(None);
        }
        Ok(Some(Self { path, unfinished, file, name: name.to_owned(), checksum }))
    }

    /// Fetches what is missing by `get`, which requests the file from a byte on. Returns the bytes
    /// that came.
    pub async fn run<F>(mut self, get: impl Fn(u64) -> F) -> anyhow::Result<u64>
    where
        F: Future<Output = anyhow::Result<Response>>,
    {
        let mut fetched = 0;
        // The fault can be in the part that an earlier command has left.
        for _ in 0..2 {
            fetched += self.resume(&get).await?;
            if self.checksum.matches(&self.unfinished)? {
                self.file.sync_all()?;
                fs::rename(&self.unfinished, &self.path)
                    .with_context(|| format!("cannot write `{}`", self.path.display()))?;
                return Ok(fetched);
            }
            self.file.set_len(0)?;
        }
        bail!(
            "it arrived twice without the length or the SHA-256 that the Hub states; check the \
            proxy or the mirror, and try again"
        )
    }

    /// Fetches the rest of the unfinished file. Returns the bytes that came.
    async fn resume<F>(&mut self, get: impl Fn(u64) -> F) -> anyhow::Result<u64>
    where
        F: Future<Output = anyhow::Result<Response>>,
    {
        let began = self.file.seek(SeekFrom::End(0))?;
        let bar = bar(&self.name);
        let mut at = began;
        let mut retries = HubRetries::default();
        loop {
            let before = at;
            match self.append(get(at).await?, &mut at, &bar).await {
                Ok(()) => break,
                Err(_) if at > before => retries = HubRetries::default(),
                Err(error) => retries.pause(error, None).await?,
            }
        }
        bar.finish_and_clear();
        Ok(at - began.min(at))
    }

    /// Appends a response body at byte `at`, and advances `at`.
    async fn append(
        &mut self,
        mut response: Response,
        at: &mut u64,
        bar: &ProgressBar,
    ) -> anyhow::Result<()> {
        if response.status() != StatusCode::PARTIAL_CONTENT {
            // The Hub sends the file from its beginning.
            *at = 0;
            self.file.set_len(0)?;
            self.file.seek(SeekFrom::Start(0))?;
        }
        if response.status() == StatusCode::RANGE_NOT_SATISFIABLE {
            bail!("the Hub has another file of this name");
        }
        self.checksum = self.checksum.or_headers(response.headers());
        let whole = response.content_length().map(|rest| *at + rest);
        bar.set_length(whole.unwrap_or_default());
        while let Some(piece) = response.chunk().await? {
            self.file.write_all(&piece).context("the disk is full, or fails")?;
            *at += piece.len() as u64;
            bar.set_position(*at);
        }
        match whole {
            Some(whole) if *at < whole => bail!("it ended after {at} of {whole} bytes"),
            _ => Ok(()),
        }
    }
}

fn bar(name: &str) -> ProgressBar {
    let template = "{msg} {bar:20} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left";
    progress_bar(0, template).with_message(name.to_owned())
}
