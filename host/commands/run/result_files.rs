//! The files in the directory of `node run --out`.

use std::path::Path;

use super::output::is_tree;
use super::{RunArgs, new_files};
use crate::step::JobStep;
use compute_batch::inputs::InputFile;
use compute_batch::result_names::ResultPlaces;
use compute_batch::{NewContent, NewFiles, Session};
use compute_layout::ResultLayout;
use compute_sandbox::WorldSettings;
use compute_slices::job::built_in_named;
use compute_slices::runner::RunAnswer;

/// Writes the results of slices to a directory.
pub struct ResultFiles {
    places: ResultPlaces,
    new_files: NewFiles,
    /// The arguments, if the user has named a built-in workload.
    workload_args: Vec<u8>,
}

impl ResultFiles {
    pub fn new(
        args: &RunArgs,
        step: &JobStep,
        places: ResultPlaces,
        slices: &[InputFile],
        session: &Session,
    ) -> Self {
        let new_files = new_files(slices, [step], session);
        let world = args.inputs.world.or(WorldSettings::default());
        let new_files = new_files.with_time(world.time_unix_ms / 1_000);
        let workload = args.workload.as_deref().and_then(built_in_named);
        let workload_args = workload.map(|_| args.inputs.joined()).unwrap_or_default();
        Self { places, new_files, workload_args }
    }

    pub fn layout(&self, file: &Path) -> ResultLayout {
        ResultLayout::named(self.places.stem(file))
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
        let output = result.output.as_deref().filter(|output| !output.is_empty());
        let is_tree = is_tree(result);
        let content = output.map(|output| match is_tree {
            true => NewContent::Tree(output),
            false => NewContent::File(output),
        });
        let layout = self.layout(file);
        // A proof that must stay keeps its output.
        if layout.proof().exists() {
            self.new_files.check_write(&layout.proof(), &proof)?;
        }
        // The output is first, because it fails most often. The former proof then stays.
        for (path, content) in [
            (layout.output(), content),
            (layout.certificate(), certificate.map(NewContent::File)),
            (layout.proof(), Some(NewContent::File(&proof))),
        ] {
            match content {
                Some(content) => self.new_files.put(&path, content)?,
                None => self.new_files.remove(&path)?,
            }
        }
        // Viewers recognize an image by its extension, and other programs read `.output`.
        let named = layout.with_format(&result.proof, &self.workload_args);
        if let Some((named, output)) = named.zip(output) {
            self.new_files.link(&layout.output(), &named, output)?;
        }
        Ok(())
    }
}
