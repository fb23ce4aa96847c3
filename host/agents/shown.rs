//! A session as a page that has only what it shows: no input and no variable.

use std::borrow::Cow;
use std::collections::BTreeSet;

use data_encoding::BASE64;

use crate::journal::Journal;
use compute_jobs::export::static_page;
use compute_view::notebook::{Notebook, NotebookSource};
use compute_view::{ShownFile, media_type};

struct ShownJournal<'a>(&'a Journal);

pub fn shown_page(journal: &Journal, title: &str) -> anyhow::Result<String> {
    let mut notebook = Notebook::default();
    notebook.read(&ShownJournal(journal), &(1..=journal.steps()?))?;
    Ok(static_page(title, &notebook.html()))
}

/// Returns the files of which that page may show the start, or the whole image.
pub fn shown_files(journal: &Journal) -> anyhow::Result<BTreeSet<String>> {
    let mut paths = BTreeSet::new();
    for number in 1..=journal.steps()? {
        let step = journal.step(number)?;
        paths.extend(step.output().into_iter().flat_map(|it| it.files).map(|(path, _)| path));
    }
    paths.retain(|path| !path.ends_with('/'));
    Ok(paths)
}

impl NotebookSource for ShownJournal<'_> {
    fn file(&self, path: &str) -> anyhow::Result<Option<Cow<'_, [u8]>>> {
        Ok(self.0.file(path)?.map(Cow::Owned))
    }

    /// Only an image is shown in full.
    fn address(&self, _: u64, content: &[u8]) -> Option<String> {
        let is_image = ShownFile::whole("", content, None).kind() == "image";
        let media = media_type(content).filter(|_| is_image)?;
        Some(format!("data:{media};base64,{}", BASE64.encode(content)))
    }
}
