//! `node convert`: an image or an audio file is one job of the workload `image` or `audio`,
//! and a video is many jobs.

mod kind;
mod names;
mod targets;
mod videos;

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::Args;
use indicatif::HumanBytes;
use serde_json::{Value, json};

use self::kind::{MediaKind, is_video_file};
pub use self::names::of as output_names;
use self::targets::{NewFile, Source, Sources};
use self::videos::NewVideo;
use compute_base::digest::Digest;
use compute_files::inputs::InputFilter;
use compute_files::output_directory::make_output_directory;
use compute_files::{BatchProgress, FileEnd, FileLists, FilesSummary, NewFiles, Spool};
use compute_interface::terminal::{ExitStatus, is_broken_pipe, print, print_error};
use compute_jobs::job::{IMAGE, LimitsChoice};
use compute_layout::{ResultLayout, format_of};
use compute_remote::{BatchArgs, BatchReporter, Session, batch_files};
use compute_runner::batch::{BatchJob, BatchRequest, SliceReport};
use compute_runner::{CacheSource, RunAnswer};

#[derive(Args)]
pub struct ConvertArgs {
    /// Images, audio files or videos (`-` is standard input), or directories, which are searched
    /// recursively for files of that kind
    #[arg(required_unless_present_any = ["files_from", "files0_from"], value_name = "FILE|DIR")]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    lists: FileLists,
    #[command(flatten)]
    filter: InputFilter,
    /// The output: a format or a file name, then options, such as `webp 800`, `jpg 300x200
    /// fit=cover`, `small.avif 480 quality=60`, `opus mono 24k` or `webm 720 from=10s to=25s`;
    /// repeat it for several outputs
    #[arg(long, required = true, value_name = "NEW")]
    to: Vec<String>,
    /// Output directory, where earlier results of the same inputs are replaced [default: that of
    /// each input, where nothing is replaced]; `-` writes the output to standard output
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Also write the proof of each conversion, as the file's name followed by `.proof`
    #[arg(long)]
    proof: bool,
    #[command(flatten)]
    limits: LimitsChoice,
    #[command(flatten)]
    batch: BatchArgs,
}

pub const CONVERT_EXAMPLES: &str = "\
Examples:
  node convert photo.jpg --to webp
  node convert photos/ --to 'webp 800' --out web
  node convert --files-from names.txt --to 'jpg 1600'
  node convert logo.png --to 'small.png 64' --to 'large.avif 1600x900 fit=cover'
  node convert songs/ --to 'opus mono 24k' --out small
  node convert speech.mp3 --to 'wav rate=16000 mono' --to 'flac loudness=-16'
  node convert - --to 'webp 400' --out - < photo.jpg > new.webp
  node convert clip.mp4 --to 'webm 720' --proof
  node convert clip.mov --to 'mp4 filesize=25MB fps=30' --to opus
  node convert holiday/ --to 'mp4 1080' --to 'jpg 640 at=3s' --out web

Images: reads JPEG, HEIC, PNG, WebP, GIF, BMP, QOI and TIFF; writes jpg, png, webp or avif. They are
auto-oriented, their metadata is removed, and they are upscaled only with enlarge=yes.
Audio: reads WAV, FLAC, MP3, Ogg, M4A, AAC, AIFF, WMA and more; writes wav, flac, opus or aac.
Video: reads MP4, MOV, MKV, WebM, MPEG-TS, AVI, GIF and more; writes webm or mp4, a frame as an
image, or the audio track.
An output that the same conversion has already written is skipped.

Exit codes: 0 all done, 1 a file cannot be converted, 2 an error, 130 interrupted.";

const FRAME_ADVICE: &str = "this is a video; convert videos with a separate command, where an \
    option such as at=3s selects the frame";

pub fn convert(args: &ConvertArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let paths = args.lists.named(&args.paths)?;
    let to_stdout = args.is_for_stdout(MediaKind::of(&args.to, &paths)?);
    let out = args.out.as_deref().filter(|_| !to_stdout);
    let sources = Sources::find(&paths, &args.filter, out, &args.to)?;
    let kind = sources.kind;
    let files: Vec<PathBuf> = sources.iter().map(|source| source.file.clone()).collect();
    if let Err(failure) = names::check(&args.to, kind) {
        return args.refuse(&files, &failure.to_string());
    }
    let read = files.iter().map(PathBuf::as_path);
    let new_files =
        NewFiles::new(session.made_files(), read, "choose another directory with --out")
            .below(paths.iter().map(PathBuf::as_path));
    match to_stdout {
        true => args.check_stdout(&files)?,
        false => {
            sources.check_places(&new_files)?;
            sources.warn_of_earlier(out);
        }
    }
    // Nobody should pay for outputs that cannot be written. Without `--on`, a read-only directory
    // of finished outputs is no error.
    out.filter(|_| session.remote.is_some()).map(make_output_directory).transpose()?;
    if kind.is_of_videos() {
        ensure!(!to_stdout, "the outputs of a video are files; name a directory with --out");
        let videos = args.videos(&sources)?;
        let end = videos::convert(session, &videos, args, &new_files)?;
        if let Some(note) = sources.left_out() {
            print_error("note", &note);
        }
        return Ok(end);
    }
    let mut reporter = ConvertReporter::new(args, sources, new_files, to_stdout);
    let mut spool = Spool::default();
    let mut old = batch_files(&files, session.node.config()?.slice_bytes_max, &mut spool)?;
    for (file, source) in old.iter_mut().zip(reporter.sources.iter()) {
        file.known_output = reporter.existing(source);
    }
    let job = BatchJob { limits: args.limits, ..BatchJob::of_workload(kind.module, &args.to) };
    let request = BatchRequest::new(job, old);
    compute_remote::execute(session, &args.batch, request, &mut spool, &mut reporter)
}

impl ConvertArgs {
    /// Reports invalid options, with which no file can be converted.
    fn refuse(&self, files: &[PathBuf], message: &str) -> anyhow::Result<ExitStatus> {
        print_error("error", &message);
        for file in files.iter().filter(|_| self.batch.json) {
            let line = json!({ "file": file.to_string_lossy(), "error": message });
            print(format!("{line}\n").as_bytes())?;
        }
        Ok(ExitStatus::No)
    }

    /// Returns all videos to make: one for each source and each `--to`.
    fn videos(&self, sources: &Sources) -> anyhow::Result<Vec<NewVideo>> {
        ensure!(
            sources.iter().all(|source| source.file != Path::new("-")),
            "a video needs a seekable input, and a pipe is not seekable; write it to a file first"
        );
        let of_source =
            |source: &Source| {
                let videos = sources.targets(source).zip(&self.to).map(|((_, path), to)| {
                    NewVideo { source: source.file.clone(), to: to.clone(), path }
                });
                videos.collect::<Vec<_>>()
            };
        Ok(sources.iter().flat_map(of_source).collect())
    }

    /// Returns whether the new file goes to standard output: where `--out` says so, and where a
    /// shell has redirected the output of `convert -` to an image or an audio file.
    fn is_for_stdout(&self, kind: &MediaKind) -> bool {
        let is_redirected = || {
            let file = std::fs::read_link("/proc/self/fd/1").unwrap_or_default();
            let extension = file.extension().unwrap_or_default().to_ascii_lowercase();
            let is_new = |extension: &str| self.to.iter().any(|to| format_of(to) == extension);
            extension.to_str().is_some_and(|it| kind.extensions.contains(&it) || is_new(it))
        };
        match &self.out {
            Some(out) => out == Path::new("-"),
            None => self.paths == [Path::new("-")] && !self.batch.json && is_redirected(),
        }
    }

    /// Rejects options that need more than one output file.
    fn check_stdout(&self, files: &[PathBuf]) -> anyhow::Result<()> {
        ensure!(
            files.len() == 1 && self.to.len() == 1 && !self.proof && !self.batch.json,
            "standard output takes one new file, and nothing else; name a directory with --out for \
            several, for --proof and for --json"
        );
        ensure!(
            !io::stdout().is_terminal(),
            "standard output is a terminal, which shows no images or audio; redirect it to a \
            file, or name a directory with --out"
        );
        Ok(())
    }
}

/// Writes the new files, and reports them to the user.
struct ConvertReporter<'a> {
    args: &'a ConvertArgs,
    sources: Sources,
    new_files: NewFiles,
    to_stdout: bool,
    next: usize,
    summary: FilesSummary,
}

impl<'a> ConvertReporter<'a> {
    fn new(args: &'a ConvertArgs, sources: Sources, new_files: NewFiles, to_stdout: bool) -> Self {
        let summary = FilesSummary::new(sources.len(), sources.kind.plural, "converted");
        Self { args, sources, new_files, to_stdout, next: 0, summary }
    }

    /// Returns the digest of the output whose files already exist.
    fn existing(&self, source: &Source) -> Option<Digest> {
        let is_wanted = !self.args.batch.no_cache && !self.to_stdout;
        is_wanted.then(|| self.sources.output_there(source).ok()).flatten()
    }

    /// Writes what a conversion returned.
    fn write(&self, source: &Source, answer: &RunAnswer) -> anyhow::Result<Vec<NewFile>> {
        let new_output = || answer.result.output.as_ref().context("the node returned no file");
        if self.to_stdout {
            print(new_output()?)?;
            return Ok(Vec::new());
        }
        let was_there = self.existing(source) == Some(answer.result.proof.output().blake3);
        let content = answer.result.proof.job().input.blake3;
        let written = match was_there {
            true => self.sources.keep(source, content, &self.new_files)?,
            false => self.sources.write(source, content, new_output()?, &self.new_files)?,
        };
        let proof = self.sources.proof_path(source);
        // An earlier conversion may have written one of several files alone, with its own proof.
        for (_, target) in self.sources.targets(source).filter(|_| !was_there) {
            let earlier = ResultLayout::named(target).proof();
            if earlier != proof {
                // Another node's proof stays.
                let _ = self.new_files.remove(&earlier);
            }
        }
        if self.args.proof {
            let signed = answer.result.proof.to_bytes();
            let origin = self.new_files.origin([source.file.as_path()]);
            let _claim = origin.claim(&proof, &Digest::of(&signed), content)?;
            self.new_files.write(&proof, &signed)?;
        } else if !was_there {
            self.new_files.remove(&proof)?;
        }
        Ok(written)
    }
}

impl BatchReporter for ConvertReporter<'_> {
    fn report(
        &mut self,
        file: &Path,
        SliceReport { result, .. }: SliceReport,
    ) -> anyhow::Result<()> {
        let source = &self.sources[self.next];
        self.next += 1;
        let name = file.display();
        let written = match &result {
            Err(failure) => Err((ExitStatus::Error, failure.message.clone())),
            Ok(answer) if !answer.result.outcome.is_done() => {
                let is_frame = self.sources.kind.module.name == IMAGE.name && is_video_file(file);
                let reason = if is_frame { FRAME_ADVICE.into() } else { answer.result.reason() };
                Err((ExitStatus::No, format!("`{name}`: {reason}")))
            }
            Ok(answer) => match self.write(source, answer) {
                Err(error) if is_broken_pipe(&error) => return Err(error),
                written => written
                    .map(|written| (answer, written))
                    .map_err(|error| (ExitStatus::Error, format!("`{name}`: {error:#}"))),
            },
        };
        let (end, line, bytes) = match &written {
            Ok((_, written)) => {
                let was_there = !self.to_stdout && written.iter().all(|new| new.was_there);
                let end = if was_there { FileEnd::WasThere } else { FileEnd::Done };
                let bytes = written.iter().map(|new| new.bytes).sum();
                (end, text_lines(file, written), bytes)
            }
            Err((end, _)) => (FileEnd::Failed(*end), String::new(), 0),
        };
        self.summary.count(&end, file.metadata().map_or(0, |metadata| metadata.len()), bytes);
        let line =
            if self.args.batch.json { json_line(file, self.sources.kind, &written) } else { line };
        if let Ok((answer, _)) = &written {
            for note in String::from_utf8_lossy(&answer.result.log).lines() {
                self.summary.note(&format_args!("`{name}`: {note}"));
            }
        }
        self.summary.print(written.as_ref().err().map(|(_, message)| message.as_str()), &line)
    }

    fn progress(&mut self, progress: BatchProgress) {
        self.summary.progress(progress);
    }

    fn interrupted(&mut self) {
        self.summary.interrupted();
    }

    fn end(&mut self) -> ExitStatus {
        let end = self.summary.end();
        if let Some(note) = self.sources.left_out() {
            self.summary.note(&note);
        }
        end
    }
}

fn text_lines(file: &Path, written: &[NewFile]) -> String {
    let line = |new: &NewFile| {
        let (file, path) = (file.display(), new.path.display());
        let note = if new.was_there { ", there already" } else { "" };
        format!("{file} -> {path} ({}{note})\n", HumanBytes(new.bytes))
    };
    written.iter().map(line).collect()
}

type Written<'a> = Result<(&'a RunAnswer, Vec<NewFile>), (ExitStatus, String)>;

fn json_line(file: &Path, kind: &MediaKind, written: &Written<'_>) -> String {
    let mut object = json!({ "file": file.to_string_lossy() });
    match written {
        Err((_, message)) => object["error"] = json!(message),
        Ok((answer, written)) => {
            object["slice_id"] = json!(answer.result.proof.slice_id().as_str());
            object["was_known"] = json!(answer.source != CacheSource::Run);
            let new = written
                .iter()
                .map(|new| json!({ "file": new.path.to_string_lossy(), "bytes": new.bytes }));
            object[kind.json_key] = Value::Array(new.collect());
        }
    }
    format!("{object}\n")
}
