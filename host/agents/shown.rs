//! A session as a page that has only what it shows: no input, no variable, and no whole file.

use std::borrow::Cow;

use data_encoding::BASE64;

use crate::journal::Journal;
use compute_slices::export::static_page;
use compute_view::notebook::{Notebook, NotebookSource};
use compute_view::{ShownFile, media_type};

struct ShownJournal<'a>(&'a Journal);

pub fn shown_page(journal: &Journal, title: &str) -> anyhow::Result<String> {
    let mut notebook = Notebook::default();
    notebook.read(&ShownJournal(journal), &(1..=journal.steps()?))?;
    Ok(static_page(title, &notebook.html))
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
