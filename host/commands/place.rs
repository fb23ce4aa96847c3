//! `--on`: the jobs and requests of a command go to a remote.

use std::sync::Arc;

use clap::Args;

use super::{ExitStatus, guest, print_error};
use compute_agents::Runtimes;
use compute_interface::terminal::is_broken_pipe;
use compute_models::Models;
use compute_remote::{LocalParts, RemoteOptions, RemoteOrder, Session};
use compute_runner::batch::AssetStores;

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
        mut session: Session,
        command: impl FnOnce(A, &Session) -> anyhow::Result<ExitStatus>,
    ) -> anyhow::Result<ExitStatus> {
        let options: RemoteOptions = self.place.into();
        if options.on.is_empty() {
            if std::env::var_os(URL_VARIABLE).is_some_and(|url| !url.is_empty()) {
                let remedy = "to use another node, name it with `node remote add`, and add --on";
                let note =
                    format_args!("{URL_VARIABLE} is set, but this command runs here; {remedy}");
                print_error("note", &note);
            }
            return command(self.args, &session);
        }
        let local = LocalParts {
            reader: guest::caching_reader(&session)?,
            verifier: guest::verifier(&session),
            stored_assets: Box::new(AssetStores(vec![
                Arc::new(Models::of(&session)?),
                Arc::new(Runtimes::in_state(&session.state)),
            ])),
            proof_parts: session.proof_parts(),
            state: session.state.clone(),
            slice_bytes_max: session.node.config()?.slice_bytes_max,
        };
        session.remote = Some(RemoteOrder::new(options, local, || session.node.price_board())?);
        let end = command(self.args, &session).unwrap_or_else(|error| failed(&error));
        session.remote.iter().try_for_each(RemoteOrder::end)?;
        Ok(end)
    }
}

/// Prints an error as the program would at its end, so that the cost is the last line.
fn failed(error: &anyhow::Error) -> ExitStatus {
    if is_broken_pipe(error) {
        return ExitStatus::ClosedPipe;
    }
    print_error("error", &format_args!("{error:#}"));
    ExitStatus::Error
}
