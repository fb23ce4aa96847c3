//! Results as a model gets them: short enough for its context.

use data_encoding::BASE64;
use rmcp::model::{CallToolResult, ContentBlock};

use crate::notebook::media_type_of;
use crate::session::StepReport;

/// Bytes that are shown of the start and of the end of a long text.
const SHOWN_BYTES: usize = 8 << 10;

const NOTES_MAX: usize = 50;

/// Most images of a result, and the longest: providers of models refuse more than 5 MB of base64.
const IMAGES_MAX: usize = 8;
const IMAGE_BYTES_MAX: usize = 3 << 20;

/// Longest side of an image. A provider refuses more, and then each later request too.
const SIDE_PIXELS_MAX: usize = 8_000;

pub fn of_step(report: StepReport) -> CallToolResult {
    let StepReport { refusal, stdout, images, mut notes, failed, proof } = report;
    if notes.len() > NOTES_MAX {
        let more = notes.split_off(NOTES_MAX).len();
        notes.push(format!("[{more} more notes on files]"));
    }
    let shown: Vec<ContentBlock> =
        images.iter().filter_map(|it| image(it)).take(IMAGES_MAX).collect();
    if shown.len() < images.len() {
        notes.push(format!(
            "[{} images are not shown; a call shows {IMAGES_MAX} PNG or JPEG files of up to {} MiB \
            and {SIDE_PIXELS_MAX} pixels a side]",
            images.len() - shown.len(),
            IMAGE_BYTES_MAX >> 20
        ));
    }
    notes.push(proof);
    let printed = (!stdout.is_empty()).then(|| text(&stdout));
    let first = refusal.map(ContentBlock::text).into_iter().chain(printed);
    let content = first.chain(shown).chain([text(notes.join("\n").as_bytes())]);
    result(content.collect(), failed)
}

pub fn result(content: Vec<ContentBlock>, failed: bool) -> CallToolResult {
    if failed { CallToolResult::error(content) } else { CallToolResult::success(content) }
}

/// Returns a text, without its middle if it is long.
pub fn text(bytes: &[u8]) -> ContentBlock {
    let text = String::from_utf8_lossy(bytes);
    if text.len() <= 2 * SHOWN_BYTES {
        return ContentBlock::text(text);
    }
    let start = &text[..text.floor_char_boundary(SHOWN_BYTES)];
    let end = &text[text.ceil_char_boundary(text.len() - SHOWN_BYTES)..];
    let cut = text.len() - start.len() - end.len();
    ContentBlock::text(format!(
        "{start}\n[{cut} bytes are cut here; print less, or write a file]\n{end}"
    ))
}

fn image(bytes: &[u8]) -> Option<ContentBlock> {
    let size = imagesize::blob_size(bytes).ok()?;
    let fits = bytes.len() <= IMAGE_BYTES_MAX && size.width.max(size.height) <= SIDE_PIXELS_MAX;
    let media_type = media_type_of(bytes).filter(|_| fits)?;
    Some(ContentBlock::image(BASE64.encode(bytes), media_type))
}
