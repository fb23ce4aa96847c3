//! The offers that run a module or a script on dropped files.

use compute_agents::StoredRuntime;
use compute_agents::known::{KnownProgram, PYTHON};
use compute_base::program;
use compute_interface::auth::Caller;
use compute_interface::page::{field, offer};
use compute_jobs::job::USER_NAMES;
use compute_jobs::modules::Listed;
use compute_sandbox::{ROOT_TREE, SCRIPT_ASSET};
use maud::{Html, html};

use crate::http::AppState;

/// Limit on the offered modules, the newest first.
const MODULES_MAX: usize = 200;

/// Renders the offer, with the modules of the caller and the built-in workloads.
pub fn run_offer(state: &AppState, caller: &Caller) -> Html {
    let newest = || Some(state.slices.modules_of(caller).ok()?.newest(MODULES_MAX).ok()?.0);
    let modules = newest().unwrap_or_default();
    let runtimes = state.runtimes.list().unwrap_or_default();
    // Well-known programs and the built-in workloads need arguments, so none is a default.
    let (known, own): (Vec<_>, Vec<_>) = modules.iter().partition(|module| {
        KnownProgram::of_digest(&module.digest).is_some()
            || runtimes.iter().any(|(_, runtime)| runtime.module == module.digest)
    });
    let fields = html! {
        (field("Module", &html! {
            select name="guest" required {
                @if own.is_empty() { option value="" { "Choose a module" } }
                @for module in own.iter().chain(&known) { (options(module)) }
                optgroup label="Built in" {
                    @for name in USER_NAMES { option value={ "workload=" (name) } { (name) } }
                }
            }
        }))
        (arguments())
    };
    // Only a module that somebody has stored can be meant for media.
    let kinds = if modules.is_empty() { "other text tensor archive script" } else { "any" };
    offer("run", kinds, "Run a module", &fields)
}

fn options(module: &Listed) -> Html {
    let digest = module.digest.to_string();
    html! {
        @for name in &module.names { option value={ "module=" (name) } { (name) } }
        @if module.names.is_empty() { option value={ "module=" (digest) } { (&digest[..16]) } }
    }
}

/// Renders the offer for a Python script. The value of each Python is the query of its job.
pub fn script_offer(state: &AppState, caller: &Caller) -> Html {
    let runtimes = state.runtimes.list().unwrap_or_default();
    let find_plain = || state.slices.modules_of(caller).ok()?.find(&PYTHON.parse().ok()?).ok();
    let plain = find_plain();
    let fields = html! {
        @if runtimes.is_empty() && plain.is_none() {
            p .note {
                "This node has no Python yet. Its owner can add one: "
                code { (program::name()) " module get python-data" }
            }
        } @else {
            (field("Python", &html! {
                select name="python" {
                    @for (name, runtime) in &runtimes {
                        option value=(query_of(runtime)) { (name) }
                    }
                    @if let Some(digest) = plain {
                        @let script = "asset_name=main.py&arg=/assets/main.py";
                        option value={ "module=" (digest) "&" (script) } { (PYTHON) }
                    }
                }
            }))
            (arguments())
            p .note { "Drop data together with the script, which reads it as standard input." }
        }
    };
    offer("script", "any", "Run the script", &fields)
}

/// The page's script moves `asset_digest` into the form, after the script.
fn query_of(runtime: &StoredRuntime) -> String {
    form_urlencoded::Serializer::new(String::new())
        .append_pair("module", &runtime.module.to_string())
        .append_pair("output", "tree")
        .append_pair("asset_name", SCRIPT_ASSET)
        .append_pair("asset_name", ROOT_TREE)
        .append_pair("asset_digest", &runtime.root.to_string())
        .extend_pairs(runtime.script_args("tree").map(|arg| ("arg", arg)))
        .finish()
}

fn arguments() -> Html {
    let input = html! {
        input name="args" maxlength="1000" autocomplete="off" autocapitalize="none"
            spellcheck="false" placeholder="separated by spaces";
    };
    field("Arguments (optional)", &input)
}
