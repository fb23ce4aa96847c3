//! The form that runs a module on files. It needs JavaScript.

use maud::{Markup, html};

use crate::job::USER_NAMES;
use crate::modules::ModuleName;
use crate::service::SliceService;
use compute_interface::auth::Caller;

/// Path and text of the form's script.
pub const SCRIPT: (&str, &str) = ("/page/guests.js", include_str!("guests.js"));

/// Limit on the offered modules, the newest first.
const MODULES_MAX: usize = 200;

/// Renders the form. It is outside of the refreshed part, so that a refresh does not reset it.
pub fn form(service: &SliceService, caller: &Caller) -> Markup {
    let newest = || Some(service.modules_of(caller).ok()?.newest(MODULES_MAX).ok()?.0);
    let mut names: Vec<ModuleName> =
        newest().unwrap_or_default().into_iter().flat_map(|module| module.names).collect();
    names.sort();
    html! {
        div #guest-drop .drop.scripted {
            p {
                label for="guest-module" { "Run " }
                select #guest-module {
                    @for name in &names { option value={ "module=" (name) } { (name) } }
                    @for name in USER_NAMES { option value={ "workload=" (name) } { (name) } }
                }
            }
            p {
                label for="guest-args" { "Arguments " }
                input #guest-args type="text" maxlength="1000" autocomplete="off"
                    autocapitalize="none" spellcheck="false" placeholder="separated by spaces";
            }
            p {
                button #guest-choose type="button" { "Choose files…" }
                input #guest-files type="file" multiple hidden aria-label="Files";
                span .note { " or drop them here" }
            }
        }
        p #guest-status role="status" {}
        ul #guest-results {}
    }
}
