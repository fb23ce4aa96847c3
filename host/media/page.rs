//! Offers of the web UI that convert images, audio and video.

use compute_interface::page::{field, offer};
use maud::{Markup, html};

/// Path and text of the script of [`offers`].
pub const SCRIPT: (&str, &str) = ("/page/media.js", include_str!("page/media.js"));

/// Renders an offer for each kind of media.
pub fn offers() -> Markup {
    let kinds = [
        ("image", "Convert images", ["webp 800", "avif 1600x900 fit=cover", "jpg 1200"]),
        ("audio", "Convert audio", ["opus", "opus mono 24k", "flac"]),
        ("video", "Convert videos", ["webm 720", "mp4 1080", "jpg 640 at=3s"]),
    ];
    html! {
        @for (kind, action, [usual, second, third]) in kinds {
            (offer(kind, kind, action, &html! {
                (field("Format and options", &html! {
                    input name="to" value=(usual) required maxlength="500" autocomplete="off"
                        autocapitalize="none" spellcheck="false";
                }))
                p .note { "For example " code { (second) } " or " code { (third) } }
            }))
        }
    }
}
