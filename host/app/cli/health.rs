//! `node health`.

use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use compute_interface::client::{ApiError, NodeClient, runtime};

use super::{ExitStatus, print};
use crate::node::DataDir;

/// Longest wait for the response. A node that has not responded by then counts as not ready.
const RESPONSE_WAIT_MAX: Duration = Duration::from_secs(10);

pub const HEALTH_EXAMPLES: &str = "\
Examples:
  node health
  node --data-dir /var/lib/compute-node health

The command uses the node's own socket, so it needs no token and no certificate. The response is
that of `/readyz`.

Exit codes: 0 the node accepts work, 1 it does not, or no node serves, 2 an error.";

/// Asks the running node whether it accepts work. Never opens the data directory itself: a node
/// that starts meanwhile needs it.
pub fn health(data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    let runtime = runtime()?;
    let answer = runtime.block_on(async {
        let probe = async {
            match <NodeClient>::running(&data_dir.state()).await? {
                Some(node) => {
                    let request = Request::get("/readyz").body(Body::empty())?;
                    match node.send(request).await {
                        Ok(_) => Ok(Some(Ok(()))),
                        Err(ApiError::Refused(problem)) => Ok(Some(Err(problem.detail))),
                        Err(error) => Err(error.into()),
                    }
                }
                None => anyhow::Ok(None),
            }
        };
        tokio::time::timeout(RESPONSE_WAIT_MAX, probe).await
    });
    let (end, line) = match answer {
        Ok(answer) => match answer? {
            Some(Ok(())) => (ExitStatus::Done, "ready".to_owned()),
            Some(Err(detail)) => (ExitStatus::No, format!("not ready: {detail}")),
            None => (ExitStatus::No, format!("no node serves `{}`", data_dir.path().display())),
        },
        Err(_) => {
            let seconds = RESPONSE_WAIT_MAX.as_secs();
            (ExitStatus::No, format!("not ready: the node has not responded for {seconds} s"))
        }
    };
    print(format!("{}\n", super::printable(&line)).as_bytes())?;
    Ok(end)
}
