//! Forms of the web UI that convert images, audio and video. They need JavaScript.

use maud::{Markup, html};

/// Path and text of the script of [`convert_form`].
pub const CONVERT_SCRIPT: (&str, &str) = ("/page/convert.js", include_str!("page/convert.js"));
/// Path and text of the script of [`video_form`].
pub const VIDEO_SCRIPT: (&str, &str) = ("/page/videos.js", include_str!("page/videos.js"));

/// Renders the form for images and audio files.
pub fn convert_form() -> Markup {
    html! {
        div #image-drop .drop.scripted {
            p {
                label for="image-to" { "Convert files to " }
                input #image-to type="text" value="webp 800" maxlength="200"
                    autocomplete="off" autocapitalize="none" spellcheck="false"
                    aria-describedby="image-options";
            }
            p {
                button #image-choose type="button" { "Choose files…" }
                input #image-files type="file" multiple hidden accept="image/*,audio/*"
                    aria-label="Images or audio";
                span .note { " or drop them here" }
            }
            p #image-options .note {
                "For images " code { "webp 800" } " or " code { "avif 1600x900 fit=cover" }
                ", for audio " code { "opus mono 24k" } " or " code { "flac" }
            }
        }
        p #image-status role="status" {}
        ul #image-results .images {}
    }
}

/// Renders the form for videos, and the list of the caller's videos.
pub fn video_form() -> Markup {
    html! {
        div #video-drop .drop.scripted {
            p {
                label for="video-to" { "Convert videos to " }
                input #video-to type="text" value="webm 720" maxlength="500"
                    autocomplete="off" autocapitalize="none" spellcheck="false"
                    aria-describedby="video-options";
            }
            p {
                button #video-choose type="button" { "Choose videos…" }
                input #video-files type="file" multiple hidden accept="video/*,.mkv"
                    aria-label="Videos";
                span .note { " or drop them here" }
            }
            p #video-options .note {
                "For example " code { "mp4 1080" } " or " code { "jpg 640 at=3s" }
            }
        }
        p #video-status role="status" {}
        ul #video-results .images {}
    }
}
