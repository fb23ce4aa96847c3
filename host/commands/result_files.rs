//! The files in the directory of `--out`, for `node run` and `node exec`.

use std::path::Path;

use anyhow::Context as _;

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_files::inputs::InputFile;
use compute_files::result_names::ResultPlaces;
use compute_files::{NewContent, NewFiles, ResultOrigin};
use compute_layout::ResultLayout;
use compute_proof::Blob;
use compute_runner::{RunAnswer, RunResult};

/// Writes the results of slices to a directory.
pub struct ResultFiles {
    places: ResultPlaces,
    new_files: NewFiles,
    /// The arguments, if the user has named a built-in workload.
    pub workload_args: Vec<u8>,
    /// Distinguishes the results of one path.
    origin_args: Vec<u8>,
}

pub fn result_places(out: &Path, files: &[InputFile]) -> anyhow::Result<ResultPlaces> {
    ResultPlaces::prepare(out, files, |stem| vec![ResultLayout::named(stem).proof()])
}

pub fn is_tree(result: &RunResult) -> bool {
    result.proof.job().world.has_tree_as_output()
}

impl ResultFiles {
    /// Fails if the result of a slice would replace that of another file, or of other
    /// `origin_args`.
    pub fn new(
        out: &Path,
        slices: &[InputFile],
        origin_args: Vec<u8>,
        new_files: NewFiles,
    ) -> anyhow::Result<Self> {
        let places = result_places(out, slices)?;
        let files = Self { places, new_files, workload_args: Vec::new(), origin_args };
        for InputFile { source, .. } in slices {
            files.origin(source).check(&files.layout(source).proof())?;
        }
        Ok(files)
    }

    fn origin<'a>(&'a self, file: &'a Path) -> ResultOrigin<'a> {
        self.new_files.origin([file]).with_args(&self.origin_args)
    }

    pub fn layout(&self, file: &Path) -> ResultLayout {
        ResultLayout::named(self.places.stem(file))
    }

    /// Returns the digest of the output that an earlier command has written for `file`.
    pub fn earlier_output(&self, file: &Path) -> Option<Digest> {
        self.new_files.digest_of_earlier(&self.layout(file).output())
    }

    /// Writes the proof and the output, each atomically, so that no reader sees half a file. The
    /// store already has the proof durably.
    pub fn write(
        &self,
        file: &Path,
        answer: &RunAnswer,
        certificate: Option<&[u8]>,
    ) -> anyhow::Result<()> {
        let result = &answer.result;
        let proof = result.proof.to_bytes();
        let layout = self.layout(file);
        // A proof that must stay keeps its output.
        let digest = Digest::of(&proof);
        let exists = layout.proof().symlink_metadata().is_ok();
        let has_proof = exists && self.new_files.digest_of_earlier(&layout.proof()) == Some(digest);
        if exists && !has_proof {
            self.new_files.check_write(&layout.proof(), &proof)?;
        }
        let content = result.proof.job().input.blake3;
        let files = [digest, result.proof.output().blake3];
        let has_output = result.proof.output().bytes > 0;
        let new = if has_proof { &[] } else { &files[..1 + usize::from(has_output)] };
        let _claim = self.origin(file).with_files(new).claim(&layout.proof(), &digest, content)?;
        // The output is first, because it fails most often. The former proof then stays.
        self.write_output(&layout, result)?;
        match certificate {
            Some(certificate) => self.new_files.write(&layout.certificate(), certificate)?,
            None => self.new_files.remove(&layout.certificate())?,
        }
        if !(has_proof && self.new_files.keep(&layout.proof(), &digest)) {
            self.new_files.put_after_look(&layout.proof(), NewContent::File(&proof), exists)?;
        }
        Ok(())
    }

    /// A result comes without its output if that is the [earlier one](Self::earlier_output).
    fn write_output(&self, layout: &ResultLayout, result: &RunResult) -> anyhow::Result<()> {
        let path = layout.output();
        let proved = result.proof.output();
        if proved.bytes == 0 {
            return self.new_files.remove(&path);
        }
        // Viewers recognize an image by its extension, and other programs read `.output`.
        let named = layout.with_format(&result.proof, &self.workload_args);
        let there = path.symlink_metadata();
        if named.is_none()
            && there.as_ref().is_ok_and(|there| there.is_dir() == is_tree(result))
            && self.new_files.keep(&path, &proved.blake3)
        {
            return Ok(());
        }
        let output = match &result.output {
            Some(output) => output,
            None => &read_earlier(&path, proved)?,
        };
        let content =
            if is_tree(result) { NewContent::Tree(output) } else { NewContent::File(output) };
        self.new_files.put_after_look(&path, content, there.is_ok())?;
        named.map_or(Ok(()), |named| self.new_files.link(&path, &named, output))
    }
}

fn read_earlier(path: &Path, proved: Blob) -> anyhow::Result<Vec<u8>> {
    let bytes = private_file::read_shared(path, proved.bytes).ok();
    bytes.filter(|bytes| Digest::of(bytes) == proved.blake3).with_context(|| {
        format!(
            "cannot keep the earlier output `{}`; remove it, and repeat the command",
            path.display()
        )
    })
}
