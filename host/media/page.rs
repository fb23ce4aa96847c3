//! Part of the page about films, which works only with scripts: it sends films to be converted, and
//! shows all films of the caller.

use maud::{Markup, html};

/// The script of the part: its path and its text.
pub const SCRIPT: (&str, &str) = ("/page/films.js", include_str!("page/films.js"));

pub fn form() -> Markup {
    html! {
        div #film-drop .drop.scripted {
            p {
                label for="film-to" { "Convert films to " }
                input #film-to type="text" value="webm 720" maxlength="500"
                    autocomplete="off" autocapitalize="none" spellcheck="false"
                    aria-describedby="film-words";
            }
            p {
                button #film-choose type="button" { "Choose films…" }
                input #film-files type="file" multiple hidden accept="video/*,.mkv"
                    aria-label="Films";
                span .note { " or drop them here" }
            }
            p #film-words .note {
                "For example " code { "mp4 1080" } " or " code { "jpg 640 at=3s" }
            }
        }
        p #film-status role="status" {}
        ul #film-results .pictures {}
    }
}
