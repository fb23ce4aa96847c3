//! Resumable download of one file from the Hub. It has a temporary name until it is complete.

use std::fs::{self, File, OpenOptions};
use std::io::{IsTerminal as _, Seek as _, SeekFrom, Write as _};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, bail};
use indicatif::{ProgressBar, ProgressStyle};
use reqwest::{Response, StatusCode};

/// Attempts without any progress, after which a download fails.
const ATTEMPTS: usize = 3;

const UNFINISHED: &str = ".incomplete";

pub struct Download {
    path: PathBuf,
    unfinished: PathBuf,
    file: File,
    name: String,
}

impl Download {
    /// Opens the unfinished file, and waits while another command fetches it. Returns `None` if the
    /// whole file is there.
    pub fn begin(folder: &Path, name: &str) -> anyhow::Result<Option<Self>> {
        // The Hub names the files.
        if !Path::new(name).components().all(|part| matches!(part, Component::Normal(_))) {
            bail!("the Hub names a file `{name}`, which lies outside of the model's folder");
        }
        let path = folder.join(name);
        let mut unfinished = path.clone().into_os_string();
        unfinished.push(UNFINISHED);
        let unfinished = PathBuf::from(unfinished);
        if path.is_file() {
            return Ok(None);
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
        Ok(Some(Self { path, unfinished, file, name: name.to_owned() }))
    }

    /// Fetches what is missing by `get`, which requests the file from a byte on. Returns the bytes
    /// that came.
    pub async fn run<F>(mut self, get: impl Fn(u64) -> F) -> anyhow::Result<u64>
    where
        F: Future<Output = anyhow::Result<Response>>,
    {
        let began = self.file.seek(SeekFrom::End(0))?;
        let bar = bar(&self.name);
        let mut at = began;
        let mut failures = 0;
        loop {
            let before = at;
            let ended = match get(at).await {
                Ok(response) => self.append(response, &mut at, &bar).await,
                Err(error) => Err(error),
            };
            match ended {
                Ok(()) => break,
                Err(_) if at > before => failures = 0,
                Err(error) => {
                    failures += 1;
                    if failures == ATTEMPTS {
                        return Err(error);
                    }
                }
            }
        }
        bar.finish_and_clear();
        self.file.sync_all()?;
        fs::rename(&self.unfinished, &self.path)
            .with_context(|| format!("cannot write `{}`", self.path.display()))?;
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
    if !std::io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let template = "{msg} {bar:20} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left";
    let style = ProgressStyle::with_template(template);
    let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::no_length().with_style(style).with_message(name.to_owned())
}
