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
    let probe = async {
        let Some(node) = <NodeClient>::running(&data_dir.state()).await? else {
            return Ok((ExitStatus::No, format!("no node serves `{}`", data_dir.path().display())));
        };
        match node.send(Request::get("/readyz").body(Body::empty())?).await {
            Ok(_) => anyhow::Ok((ExitStatus::Done, "ready".to_owned())),
            Err(ApiError::Refused(problem)) => {
                Ok((ExitStatus::No, format!("not ready: {}", problem.detail)))
            }
            Err(error) => Err(error.into()),
        }
    };
    let answer =
        runtime()?.block_on(async { tokio::time::timeout(RESPONSE_WAIT_MAX, probe).await });
    let (end, line) = answer.unwrap_or_else(|_| {
        let seconds = RESPONSE_WAIT_MAX.as_secs();
        Ok((ExitStatus::No, format!("not ready: the node has not responded for {seconds} s")))
    })?;
    print(format!("{}\n", super::printable(&line)).as_bytes())?;
    Ok(end)
}
