//! `LocalUserGuard`: the access of other accounts of this machine to a node without tokens.

use std::sync::{Arc, OnceLock};

use axum::extract::Request;

use crate::problem::HttpProblem;
use crate::socket_user::TcpEnds;

/// The user of a connection, who is looked up when a request first needs that.
#[derive(Clone)]
pub(crate) struct ConnectionUser {
    pub ends: TcpEnds,
    pub id: Arc<OnceLock<Option<u32>>>,
}

pub(crate) struct LocalUserGuard {
    /// The setting `serve.private`.
    is_private: bool,
}

impl LocalUserGuard {
    pub const fn new(is_private: bool) -> Self {
        Self { is_private }
    }

    pub fn check(&self, request: &Request) -> Result<(), HttpProblem> {
        if !self.is_private && is_of_api(request.uri().path()) {
            return Ok(());
        }
        let connection = request.extensions().get::<ConnectionUser>();
        match connection.and_then(|it| *it.id.get_or_init(|| it.ends.client_user())) {
            Some(user) if is_nodes_user(user) => {}
            Some(_) => {
                let remedy = "its owner can create a token for you with \
                    `node token new NAME --permission run --save`";
                return Err(refusal(remedy));
            }
            None => {
                let remedy = "if you are its owner, as in a Windows browser with WSL, sign in with \
                    the token of `node token new NAME --permission admin --save`";
                return Err(refusal(remedy));
            }
        }
        Ok(())
    }
}

fn refusal(remedy: &str) -> HttpProblem {
    let detail = format!(
        "this node has no tokens, so only its own user and root may use this, and the request is \
        not known to be theirs; {remedy}"
    );
    HttpProblem::new(403, "other_user", detail)
}

/// Returns whether a user can read the node's files anyway.
pub(crate) fn is_nodes_user(user: u32) -> bool {
    user == 0 || user == rustix::process::geteuid().as_raw()
}

/// Returns true for the paths of programs. All others belong to the web UI.
pub fn is_of_api(path: &str) -> bool {
    ["/v1/", "/handlers/"].iter().any(|prefix| path.starts_with(prefix))
        || ["/healthz", "/readyz", "/metrics", "/mcp"].contains(&path)
}
