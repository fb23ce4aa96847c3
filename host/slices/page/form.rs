//! The offer that runs a module on dropped files.

use maud::{Markup, html};

use crate::job::USER_NAMES;
use crate::modules::ModuleName;
use crate::service::SliceService;
use compute_interface::auth::Caller;
use compute_interface::page::{field, offer};

/// Path and text of the script for modules and runs.
pub const SCRIPT: (&str, &str) = ("/page/slices.js", include_str!("slices.js"));

/// Limit on the offered modules, the newest first.
const MODULES_MAX: usize = 200;

/// Renders the offer, with the modules of the caller and the built-in workloads.
pub fn run_offer(service: &SliceService, caller: &Caller) -> Markup {
    let newest = || Some(service.modules_of(caller).ok()?.newest(MODULES_MAX).ok()?.0);
    let mut names: Vec<ModuleName> =
        newest().unwrap_or_default().into_iter().flat_map(|module| module.names).collect();
    names.sort();
    let fields = html! {
        (field("Module", &html! {
            select name="guest" {
                @for name in &names { option value={ "module=" (name) } { (name) } }
                @for name in USER_NAMES { option value={ "workload=" (name) } { (name) } }
            }
        }))
        (field("Arguments (optional)", &html! {
            input name="args" maxlength="1000" autocomplete="off" autocapitalize="none"
                spellcheck="false" placeholder="separated by spaces";
        }))
    };
    // Only a module that somebody has stored can be meant for media.
    let kinds = if names.is_empty() { "other text tensor" } else { "any" };
    offer("run", kinds, "Run a module", &fields)
}
