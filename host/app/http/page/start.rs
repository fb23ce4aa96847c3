//! The drop area, which takes any file. Its script shows the offers that fit the file.

use compute_base::program;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::page::offer;
use maud::{Html, html};

use crate::http::AppState;

/// Renders the drop area, the offers that the caller may use, and the place for their results.
pub fn drop_area(state: &AppState, caller: &Caller) -> Html {
    let may_run = caller.may(Permission::Run);
    let check = html! {
        p .note { "Runs the job again in this browser, in a new tab. Drop the job's files too." }
    };
    html! {
        div #drop .scripted {
            p { strong { "Drop files here" } }
            p .note {
                @if may_run { "Images, audio, video, tables, text, Python scripts, " }
                @if caller.may(Permission::Upload) { "modules, " }
                @if may_run || caller.may(Permission::Upload) { "or a proof" } @else { "A proof" }
            }
            button #choose .primary type="button" { "Choose files" }
            input #files type="file" multiple hidden aria-label="Files";
        }
        p #chosen role="status" {}
        div #offers {
            (offer("proof", "proof archive", "Verify the proof", &check))
            (super::modules::upload_offer(caller))
            @if may_run {
                (super::form::script_offer(state, caller))
                (compute_media::page::offers())
                (compute_models::page::offers(&state.models))
                (super::form::run_offer(state, caller))
            }
        }
        p #compare .note data-program=(program::name()) hidden {
            "To check that these modules compute the same, run this in their directory: " code {}
        }
        p #progress role="status" {}
        button #save-all type="button" data-save-all hidden { "Save all" }
        ul #results aria-label="Results" {}
    }
}
