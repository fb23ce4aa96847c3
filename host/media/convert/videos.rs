//! `node convert` for videos: runs the `VideoConverter`, and writes its output files.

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

use self::known::KnownVideos;
use self::progress::FrameBar;
use super::ConvertArgs;
use crate::video::converter::{SEGMENTS_AHEAD, VIDEOS_AT_ONCE, VideoConverter, VideoOrder};
use crate::video::estimate::estimate;
use crate::video::proof::VideoProof;
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_base::storage::digest_of;
use compute_files::NewFiles;
use compute_interface::client::NodeClient;
use compute_interface::terminal::{ExitStatus, print, print_error};
use compute_layout::ResultLayout;
use compute_remote::{BatchClient, Session, WorkSample, with_client};
use compute_split::GuestFailure;

/// A video to make.
pub struct NewVideo {
    pub source: PathBuf,
    /// Format and options, such as `webm 720`.
    pub to: String,
    pub path: PathBuf,
}

struct Converted {
    bytes: u64,
    frames: u64,
    was_there: bool,
    /// Remarks of the guests.
    notes: BTreeSet<String>,
}

/// All that the conversions of a command share.
struct VideoCommand<'a> {
    converter: VideoConverter,
    args: &'a ConvertArgs,
    new_files: &'a NewFiles,
    known: KnownVideos,
    /// Whether a known video needs its jobs too. Only they tell whether a quorum has agreed.
    no_cache: bool,
    bar: FrameBar,
}

/// Converts the videos, and reports each to the user.
pub fn convert(
    session: &Session,
    videos: &[NewVideo],
    args: &ConvertArgs,
    new_files: &NewFiles,
) -> anyhow::Result<ExitStatus> {
    let bar = FrameBar::default();
    let work = async |client: BatchClient| {
        let segments_ahead = match client {
            NodeClient::InProcess(_) => {
                let cores = compute_base::process::cores();
                2 * args.batch.jobs.map_or(cores, |jobs| jobs as usize)
            }
            NodeClient::Socket(_) | NodeClient::Remote(_) => SEGMENTS_AHEAD,
        };
        let converter =
            VideoConverter::new(client, args.limits, args.batch.no_cache, segments_ahead);
        let converter = converter.with_policy(args.batch.policy.clone());
        let has_quorum = args.batch.policy.quorum.is_some() || session.node.config()?.has_quorum;
        let no_cache = args.batch.no_cache || has_quorum;
        let known = KnownVideos::of(session);
        let command =
            VideoCommand { converter, args, new_files, known, no_cache, bar: bar.clone() };
        let command = &command;
        let mut ended = stream::iter(videos)
            .map(|video| async move { (video, command.convert(video).await) })
            .buffered(VIDEOS_AT_ONCE);
        let mut end = ExitStatus::Done;
        while let Some((video, converted)) = ended.next().await {
            end = end.max(report(video, converted, args.batch.json, &bar)?);
        }
        Ok(end)
    };
    let sample = async |client: BatchClient| {
        let converter = VideoConverter::new(client, args.limits, false, 1);
        let mut sample = WorkSample { files: videos.len() as u64, ..WorkSample::default() };
        for NewVideo { source, to, .. } in videos {
            let parts = estimate(&converter, source, to).await;
            sample.parts.extend(parts.with_context(|| format!("`{}`", source.display()))?);
        }
        Ok(sample)
    };
    let end = with_client(session, &args.batch, sample, work);
    bar.clear();
    Ok(end?.unwrap_or_else(|| {
        print_error("interrupted", &"finished segments are kept; repeat the command to resume");
        ExitStatus::Interrupted
    }))
}

fn report(
    video: &NewVideo,
    converted: anyhow::Result<Converted>,
    json: bool,
    bar: &FrameBar,
) -> anyhow::Result<ExitStatus> {
    let (old, new) = (video.source.display(), video.path.display());
    bar.suspend(|| match converted {
        Err(error) => {
            print_error("error", &format_args!("`{old}`: {error:#}"));
            if json {
                let line = json!({
                    "file": video.source.to_string_lossy(),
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
                let new = json!([{ "file": video.path.to_string_lossy(), "bytes": bytes }]);
                let old = video.source.to_string_lossy();
                json!({ "file": old, "videos": new, "frames": frames, "was_known": was_there })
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

impl VideoCommand<'_> {
    async fn convert(&self, video: &NewVideo) -> anyhow::Result<Converted> {
        let source = digest_at(&video.source).await?;
        let conversion = KnownVideos::conversion(&source, &video.to);
        let there = digest_at(&video.path).await.ok();
        let origin = self.new_files.origin([video.source.as_path()]);
        if let Some(there) = there
            && let Some(known) = self.known_video(video, &conversion, &there)?
        {
            let _claim = origin.claim(&video.path, &there, source)?;
            return Ok(known);
        }
        let order = VideoOrder {
            source: &video.source,
            is_upload: false,
            to: &video.to,
            // A disk with space for the output has space for its segments.
            directory: video.path.parent().unwrap_or(Path::new("")),
            name: video.path.file_name().unwrap_or_default(),
            bytes_max: u64::MAX,
        };
        let bar = &self.bar;
        let concatenated = self.converter.convert(order, &|event| bar.show(event)).await?;
        let narrowed = origin.narrow(&video.path);
        let new = self.new_files.begin(&video.path)?;
        drop(narrowed);
        let mut to = BufWriter::new(new.as_file());
        let written = concatenated.write(&mut to).and_then(|written| to.flush().map(|()| written));
        let (digest, bytes) =
            written.with_context(|| format!("cannot write `{}`", video.path.display()))?;
        drop(to);
        // A video that stays keeps its proof.
        self.new_files.check_place(&video.path, &digest)?;
        let _claim = origin.claim(&video.path, &digest, source)?;
        let proof_path = ResultLayout::named(&video.path).proof();
        if self.args.proof {
            self.new_files.write(&proof_path, &concatenated.proof()?.to_bytes()?)?;
        } else if there != Some(digest) {
            self.new_files.remove(&proof_path)?;
        }
        self.new_files.place(new, &video.path, &digest)?;
        NewFiles::copy_time(&video.source, &video.path);
        // Without this line, the same command only converts the video again.
        let _ = self.known.add(&conversion, &digest);
        concatenated.remove_segments();
        Ok(Converted {
            bytes,
            frames: concatenated.frames,
            was_there: false,
            notes: concatenated.notes,
        })
    }

    /// Returns the video that is there, if an earlier command has made it in the same way.
    fn known_video(
        &self,
        video: &NewVideo,
        conversion: &Digest,
        there: &Digest,
    ) -> anyhow::Result<Option<Converted>> {
        let is_same = self.known.find(conversion).as_ref() == Some(there);
        // Only in a directory that the user has named may the new video replace another.
        ensure!(
            is_same || self.args.out.is_some(),
            "`{}` exists, and is another video; choose another directory with --out",
            video.path.display()
        );
        let has_proof = || VideoProof::is_at(&ResultLayout::named(&video.path).proof());
        let is_enough = is_same && !self.no_cache && (!self.args.proof || has_proof());
        let bytes = video.path.metadata()?.len();
        let notes = BTreeSet::new();
        Ok(is_enough.then_some(Converted { bytes, frames: 0, was_there: true, notes }))
    }
}

async fn digest_at(path: &Path) -> anyhow::Result<Digest> {
    let (name, path) = (path.display().to_string(), path.to_owned());
    let digest = blocking(move || File::open(path).and_then(|mut file| digest_of(&mut file)));
    digest.await?.with_context(|| format!("cannot read `{name}`"))
}
