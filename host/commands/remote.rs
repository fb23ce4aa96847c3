//! `--on`: a command sees a data directory whose jobs and requests go to a remote.

use std::path::PathBuf;

use clap::Args;
use tokio::runtime::Runtime;

use super::{ExitStatus, guest, print_error};
use compute_base::key::Keyring;
use compute_batch::{BatchExecutor, MadeFiles, NodeDir, SliceConfig};
use compute_interface::local_api::LocalApi;
use compute_interface::remote::Remotes;
use compute_interface::terminal::is_broken_pipe;
use compute_models::{ModelDir, Models};
use compute_remote::{LocalParts, RemoteOptions, RemoteOrder};
use compute_slices::modules::{CompiledCode, ProofParts, StoredModules};

/// The variable by which the Python client finds its node.
const URL_VARIABLE: &str = "COMPUTE_NODE_URL";

/// The options `A` of a command, and the options `P` that say where it runs.
#[derive(Args)]
pub struct Placed<A: Args, P: Args = RemoteOptions> {
    #[command(flatten)]
    args: A,
    #[command(flatten)]
    place: P,
}

impl<A: Args, P: Args + Into<RemoteOptions>> Placed<A, P> {
    pub fn execute(
        self,
        here: &dyn ModelDir,
        command: impl FnOnce(A, &dyn ModelDir) -> anyhow::Result<ExitStatus>,
    ) -> anyhow::Result<ExitStatus> {
        let options: RemoteOptions = self.place.into();
        if options.on.is_empty() {
            if std::env::var_os(URL_VARIABLE).is_some_and(|url| !url.is_empty()) {
                let remedy = "to use another node, name it with `node remote add`, and add --on";
                let note =
                    format_args!("{URL_VARIABLE} is set, but this command runs here; {remedy}");
                print_error("note", &note);
            }
            return command(self.args, here);
        }
        let local = LocalParts {
            reader: guest::reader(here)?,
            verifier: guest::verifier(here),
            stored_assets: Box::new(here.models()?),
            proof_parts: here.proof_parts(),
            remotes: Remotes::in_state(&here.state()),
            slice_bytes_max: here.config()?.slice_bytes_max,
        };
        let order = RemoteOrder::new(options, local, || here.price_board())?;
        let data_dir = RemoteDir { here, order };
        let end = command(self.args, &data_dir).unwrap_or_else(|error| failed(&error));
        data_dir.order.report();
        Ok(end)
    }
}

/// Prints an error as the program would at its end, so that the cost is the last line.
fn failed(error: &anyhow::Error) -> ExitStatus {
    if is_broken_pipe(error) {
        return ExitStatus::Done;
    }
    print_error("error", &format_args!("{error:#}"));
    ExitStatus::Error
}

struct RemoteDir<'a> {
    here: &'a dyn ModelDir,
    order: RemoteOrder,
}

impl NodeDir for RemoteDir<'_> {
    fn remote(&self) -> Option<&RemoteOrder> {
        Some(&self.order)
    }

    fn run_api(&self) -> anyhow::Result<LocalApi> {
        self.order.api()
    }

    fn module_api(&self) -> anyhow::Result<LocalApi> {
        self.order.api()
    }

    fn running(&self) -> anyhow::Result<Option<LocalApi>> {
        self.order.api().map(Some)
    }

    fn config(&self) -> anyhow::Result<SliceConfig> {
        self.here.config()
    }

    fn state(&self) -> PathBuf {
        self.here.state()
    }

    fn keyring(&self) -> Keyring {
        self.here.keyring()
    }

    fn made_files(&self) -> MadeFiles {
        self.here.made_files()
    }

    fn proof_parts(&self) -> ProofParts {
        self.here.proof_parts()
    }

    fn modules(&self) -> anyhow::Result<StoredModules> {
        self.here.modules()
    }

    fn verifier_code(&self) -> Option<CompiledCode> {
        self.here.verifier_code()
    }

    fn executor(&self, runtime: &Runtime, jobs: Option<usize>) -> anyhow::Result<BatchExecutor> {
        self.here.executor(runtime, jobs)
    }
}

impl ModelDir for RemoteDir<'_> {
    fn models(&self) -> anyhow::Result<Models> {
        self.here.models()
    }

    fn models_for_new(&self) -> anyhow::Result<Models> {
        self.here.models_for_new()
    }
}
