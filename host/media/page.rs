//! Offers of the web UI that convert images, audio and video.

use compute_interface::page::{field, offer};
use maud::{Html, html};

/// Renders an offer for each kind of media.
pub fn offers() -> Html {
    let kinds = [
        ("audio", "Convert audio", ["opus", "opus mono 24k", "flac"]),
        ("video", "Convert videos", ["webm 720", "mp4 1080", "jpg 640 at=3s"]),
    ];
    html! {
        (offer("image", "image", "Convert images", &image_controls()))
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

fn image_controls() -> Html {
    let formats = [("webp", "WebP"), ("avif", "AVIF"), ("jpg", "JPEG"), ("png", "PNG")];
    html! {
        (field("Format", &html! {
            select name="format" { @for (value, name) in formats { option value=(value) { (name) } } }
        }))
        (field("Width in pixels", &html! {
            input name="width" type="number" min="1" value="800" placeholder="as it is";
        }))
        label {
            span { "Quality " b { "80" } }
            input name="quality" type="range" min="0" max="100" value="80";
        }
        (field("More options", &html! {
            input name="more" maxlength="500" autocomplete="off" autocapitalize="none"
                spellcheck="false" placeholder="enlarge=yes";
        }))
    }
}
