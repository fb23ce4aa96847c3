//! `node compute convert` for films. `compute_films` makes them, and this command places them.

mod known;
mod progress;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use futures_util::{StreamExt as _, stream};
use indicatif::HumanBytes;
use serde_json::json;

use self::known::KnownFilms;
use self::progress::FrameBar;
use super::batch::{self, JobRunner};
use super::new_files::NewFiles;
use super::{ExitStatus, print, print_error};
use crate::node_dir::NodeDir;
use compute_base::binary::Binary;
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_base::storage::digest_of;
use compute_films::{
    FilmOrder, FilmProof, GuestFailure, PARTS_AHEAD, StepRun, StepRunner, Workshop,
};
use compute_sandbox::WorldSettings;
use compute_slices::batch::{BatchFile, BatchRequest, GuestSource};
use compute_slices::job::{PolicyChoice, included_named};
use compute_slices::modules::{ModuleKey, StoredModules};
use compute_slices::runner::RunAnswer;

/// Films that are converted at once: while one is joined, the parts of the next keep all cores
/// busy.
const FILMS_AT_ONCE: usize = 2;

/// A film to make.
pub struct NewFilm {
    pub source: PathBuf,
    /// Format and words, such as `webm 720`.
    pub to: String,
    pub path: PathBuf,
}

/// Options of a conversion, which do not decide its result.
#[derive(Clone, Copy)]
pub struct FilmOptions {
    pub jobs: Option<u64>,
    pub proof: bool,
    pub no_cache: bool,
    pub json: bool,
    /// Whether the new film may replace another of this node.
    pub may_replace: bool,
}

struct Converted {
    bytes: u64,
    frames: u64,
    was_there: bool,
    /// Remarks of the guests.
    notes: BTreeSet<String>,
}

/// All that the conversions of a command share.
struct FilmCommand<'a> {
    workshop: Workshop<CommandSteps>,
    options: FilmOptions,
    new_files: &'a NewFiles,
    known: KnownFilms,
    bar: FrameBar,
}

/// Runs the steps of films by the running node, or by this process.
struct CommandSteps {
    runner: JobRunner,
    stored: StoredModules,
    no_cache: bool,
}

/// Converts the films, and reports each to the user.
pub fn convert(
    data_dir: &dyn NodeDir,
    films: &[NewFilm],
    options: FilmOptions,
    new_files: &NewFiles,
) -> anyhow::Result<ExitStatus> {
    let bar = FrameBar::default();
    let work = async |runner: JobRunner| {
        let parts_ahead = match runner {
            JobRunner::InProcess(_) => {
                let cores = std::thread::available_parallelism().map_or(1, usize::from);
                2 * options.jobs.map_or(cores, |jobs| jobs as usize)
            }
            JobRunner::Node(_) => PARTS_AHEAD,
        };
        let steps =
            CommandSteps { runner, stored: data_dir.modules()?, no_cache: options.no_cache };
        let workshop = Workshop::new(steps, parts_ahead);
        let known = KnownFilms::of(data_dir);
        let command = FilmCommand { workshop, options, new_files, known, bar: bar.clone() };
        let command = &command;
        let mut ended = stream::iter(films)
            .map(|film| async move { (film, command.convert(film).await) })
            .buffered(FILMS_AT_ONCE);
        let mut end = ExitStatus::Done;
        while let Some((film, converted)) = ended.next().await {
            end = end.max(report(film, converted, options.json, &bar)?);
        }
        Ok(end)
    };
    let end = batch::with_runner(data_dir, options.jobs, work);
    bar.clear();
    Ok(end?.unwrap_or_else(|| {
        print_error("interrupted", &"the finished parts stay; the same command goes on");
        ExitStatus::Interrupted
    }))
}

fn report(
    film: &NewFilm,
    converted: anyhow::Result<Converted>,
    json: bool,
    bar: &FrameBar,
) -> anyhow::Result<ExitStatus> {
    let (old, new) = (film.source.display(), film.path.display());
    bar.suspend(|| match converted {
        Err(error) => {
            print_error("error", &format_args!("`{old}`: {error:#}"));
            if json {
                let line = json!({
                    "file": film.source.to_string_lossy(),
                    "error": format!("{error:#}"),
                });
                print(format!("{line}\n").as_bytes())?;
            }
            Ok(match error.is::<GuestFailure>() {
                true => ExitStatus::No,
                false => ExitStatus::Error,
            })
        }
        Ok(Converted { bytes, frames, was_there, notes }) => {
            notes.iter().for_each(|note| print_error("note", &format_args!("`{old}`: {note}")));
            let line = if json {
                let new = json!([{ "file": film.path.to_string_lossy(), "bytes": bytes }]);
                let old = film.source.to_string_lossy();
                json!({ "file": old, "films": new, "frames": frames, "was_known": was_there })
                    .to_string()
            } else {
                let note = if was_there { ", there already" } else { "" };
                format!("{old} -> {new} ({}{note})", HumanBytes(bytes))
            };
            print(format!("{line}\n").as_bytes())?;
            Ok(ExitStatus::Done)
        }
    })
}

impl FilmCommand<'_> {
    async fn convert(&self, film: &NewFilm) -> anyhow::Result<Converted> {
        let source = digest_at(&film.source).await?;
        let conversion = KnownFilms::conversion(&source, &film.to);
        let there = digest_at(&film.path).await.ok();
        if let Some(there) = there
            && let Some(known) = self.known_film(film, &conversion, &there)?
        {
            return Ok(known);
        }
        let order = FilmOrder {
            source: &film.source,
            to: &film.to,
            // Where there is room for the new film, there is room for its parts.
            directory: film.path.parent().unwrap_or(Path::new("")),
            name: film.path.file_name().unwrap_or_default(),
            uses_parts: !self.options.no_cache,
            bytes_max: u64::MAX,
        };
        let bar = &self.bar;
        let joined = self.workshop.convert(order, &|event| bar.show(event)).await?;
        let new = self.new_files.begin(&film.path)?;
        let mut to = BufWriter::new(new.as_file());
        let written = joined.write(&mut to).and_then(|written| to.flush().map(|()| written));
        let (digest, bytes) =
            written.with_context(|| format!("cannot write `{}`", film.path.display()))?;
        drop(to);
        let proof_path = with_ending(&film.path, ".proof");
        if self.options.proof {
            self.new_files.write(&proof_path, &joined.proof()?.to_bytes()?)?;
        } else if there != Some(digest) {
            self.new_files.remove(&proof_path)?;
        }
        self.new_files.place(new, &film.path, &digest)?;
        // Without this line, the same command only converts the film again.
        let _ = self.known.add(&conversion, &digest);
        joined.remove_parts();
        Ok(Converted { bytes, frames: joined.frames, was_there: false, notes: joined.notes })
    }

    /// Returns the film that is there, if an earlier command has made it in the same way.
    fn known_film(
        &self,
        film: &NewFilm,
        conversion: &Digest,
        there: &Digest,
    ) -> anyhow::Result<Option<Converted>> {
        let is_same = self.known.find(conversion).as_ref() == Some(there);
        ensure!(
            is_same || self.options.may_replace,
            "`{}` exists, and is another film; choose another directory with --out",
            film.path.display()
        );
        let has_proof = || FilmProof::is_at(&with_ending(&film.path, ".proof"));
        let is_enough = is_same && !self.options.no_cache && (!self.options.proof || has_proof());
        let bytes = film.path.metadata()?.len();
        let notes = BTreeSet::new();
        Ok(is_enough.then_some(Converted { bytes, frames: 0, was_there: true, notes }))
    }
}

impl StepRunner for CommandSteps {
    async fn run(&self, run: StepRun<'_>) -> anyhow::Result<RunAnswer> {
        let StepRun { step, film, slice, known_output } = run;
        let absolute = |path: &Path| std::path::absolute(path).map(Binary::of_path);
        let file = BatchFile {
            path: absolute(film)?,
            copy: slice.map(absolute).transpose()?,
            known_output,
        };
        let request = BatchRequest {
            files: vec![file],
            guest: self.guest(&step.workload)?,
            guest_name: step.workload.clone(),
            args: Binary(step.args()),
            assets: Vec::new(),
            gas: Some(batch::AMPLE_GAS),
            memory_bytes: Some(batch::AMPLE_MEMORY_BYTES),
            world: WorldSettings::default(),
            timeout_ms: Some(batch::AMPLE_TIMEOUT_MS),
            id: None,
            no_cache: self.no_cache,
            policy: PolicyChoice::default(),
            with_output: true,
            with_compiling: false,
            is_heard: false,
        };
        self.runner.run(request).await
    }
}

impl CommandSteps {
    /// Finds the program of a step: one that comes with the node, or else a stored module with that
    /// name.
    fn guest(&self, name: &str) -> anyhow::Result<GuestSource> {
        match included_named(name) {
            Some(_) => Ok(GuestSource::Named(name.to_owned())),
            None => Ok(GuestSource::Stored(self.stored.find(&name.parse::<ModuleKey>()?)?)),
        }
    }
}

async fn digest_at(path: &Path) -> anyhow::Result<Digest> {
    let (name, path) = (path.display().to_string(), path.to_owned());
    let digest = blocking(move || File::open(path).and_then(|mut file| digest_of(&mut file)));
    digest.await?.with_context(|| format!("cannot read `{name}`"))
}

fn with_ending(path: &Path, ending: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(ending);
    path.into()
}
