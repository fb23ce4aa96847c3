//! The stored modules, and the offer that adds one.

use compute_base::text::printable;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::figures::{ago, bytes, counted, short};
use compute_interface::page::{empty, field, offer};
use compute_interface::problem::HttpProblem;
use compute_jobs::modules::{Listed, ModuleName, ModuleRecord};
use compute_tasks::problems::of_stored;
use compute_tasks::service::SliceService;
use maud::{Html, html};

/// Limit on shown modules. `/v1/modules` lists all of them.
const MODULES_MAX: usize = 100;

pub fn render(service: &SliceService, caller: &Caller) -> Result<Html, HttpProblem> {
    let newest = service.modules_of(caller).and_then(|view| view.newest(MODULES_MAX));
    let (listed, all) = newest.map_err(|error| of_stored(&error))?;
    if listed.is_empty() {
        let hint = html! { "A module is a " code { ".wasm" } " or " code { ".wat" } " file." };
        return Ok(empty("No modules yet", &hint));
    }
    let now_ms = service.now_ms();
    Ok(html! {
        table .stacks {
            caption {
                (counted(all.modules, "module")) ", " (bytes(all.bytes))
                @if all.modules > MODULES_MAX as u64 { "; the newest " (MODULES_MAX) " are shown" }
            }
            thead {
                tr {
                    th scope="col" { "Module" }
                    th scope="col" { "Digest" }
                    th scope="col" .number { "Size" }
                    th scope="col" { "Added by" }
                    th scope="col" { "Added" }
                    @if caller.may(Permission::Upload) {
                        th scope="col" { span .unseen { "Actions" } }
                    }
                }
            }
            tbody { @for module in &listed { (row(module, caller, now_ms)) } }
        }
    })
}

fn row(module: &Listed, caller: &Caller, now_ms: u64) -> Html {
    let digest = module.digest.to_string();
    let names: Vec<&str> = module.names.iter().map(ModuleName::as_str).collect();
    html! {
        tr data-key=(digest) {
            th scope="row" {
                a href={ "modules/" (digest) } {
                    @if names.is_empty() { "no name" } @else { (names.join(", ")) }
                }
            }
            td data-label="Digest" { (short(&digest)) }
            @match &module.record {
                Ok(record) => {
                    td data-label="Size" .number { (bytes(record.bytes)) }
                    td data-label="Added by" { (printable(&record.added_by)) }
                    td data-label="Added" { (ago(record.added_unix_ms, now_ms)) }
                }
                Err(_) => td colspan="3" .bad { "its record is damaged; remove it and add it \
                again" }
            }
            @if caller.may(Permission::Upload) {
                td .actions {
                    @if module.record.as_ref().is_ok_and(|record| may_remove(caller, record)) {
                        @let name = names.first().copied().unwrap_or(&digest[..16]);
                        button .scripted type="button" data-post={ "/v1/modules/" (digest) }
                            data-method="DELETE" data-done={ (name) " is removed." }
                            data-stays={
                                "You no longer have " (name) ". The module stays in the list, \
                                because others have added it too."
                            }
                            data-confirm={ "Remove the module " (name) "? Its proofs stay valid." }
                            { "Remove" span .unseen { " " (name) } }
                    }
                }
            }
        }
    }
}

fn may_remove(caller: &Caller, record: &ModuleRecord) -> bool {
    record.is_added_by(&caller.name()) || caller.may(Permission::Admin)
}

/// Renders the link to the drop area.
pub fn actions(caller: &Caller) -> Html {
    html! {
        @if caller.may(Permission::Upload) {
            p .actions.scripted { a .button href="./" { "Add a module" } }
        }
    }
}

/// Renders the offer that stores a dropped module.
pub fn upload_offer(caller: &Caller) -> Html {
    let name = html! {
        input name="name" maxlength="64" autocomplete="off" autocapitalize="none" spellcheck="false"
            placeholder="that of the file";
    };
    html! {
        @if caller.may(Permission::Upload) {
            (offer("upload", "module", "Add the module", &field("Name (optional)", &name)))
        }
    }
}
