//! `LocalName`: a name on the command line that this machine has resolved. A remote that stores
//! something else under it makes the command ambiguous.

use anyhow::ensure;
use compute_base::digest::Digest;
use compute_interface::client::{ApiError, NodeClient};
use compute_interface::operation::Operation;
use compute_jobs::modules::{ModuleKey, ModuleName};
use serde::{Deserialize, Serialize};

use crate::modules::ShowModule;
use crate::retries::retried;
use crate::seller::Seller;

#[derive(Clone)]
pub enum LocalName {
    /// A stored or built-in module.
    Module { name: ModuleName, digest: Digest },
    /// The file of a module in the working directory.
    File { name: ModuleName, digest: Digest },
    /// A stored model, with the digests of its files.
    Model { name: String, files: Vec<Digest> },
}

#[derive(Serialize)]
struct ShowModelFiles<'a> {
    #[serde(skip)]
    name: &'a str,
}

#[derive(Deserialize)]
struct RemoteModelFiles {
    /// Not every release lists them.
    files: Option<Vec<RemoteModelFile>>,
}

#[derive(Deserialize)]
struct RemoteModelFile {
    digest: Digest,
}

impl Operation for ShowModelFiles<'_> {
    type Answer = RemoteModelFiles;
    const PATH: &'static str = "/v1/models/{model}";

    fn name(&self) -> Option<String> {
        Some(self.name.to_owned())
    }
}

impl LocalName {
    /// Fails if the name has another meaning on the remote.
    pub(crate) async fn check(&self, seller: &Seller) -> anyhow::Result<()> {
        let (api, remote) = (&seller.api, &seller.node.name);
        match self {
            Self::Module { name, digest } => {
                let theirs = module_named(api, name).await?.unwrap_or(*digest);
                ensure!(
                    theirs == *digest,
                    "`{name}` is one module here, and another on `{remote}`; name its digest: \
                    {digest} for the one here, or {theirs} for the one on `{remote}`"
                );
            }
            Self::File { name, digest } => {
                let theirs = module_named(api, name).await?.unwrap_or(*digest);
                ensure!(
                    theirs == *digest,
                    "`{name}` is a file here, and another module on `{remote}`; name `./{name}` \
                    for the file, or {theirs} for the module on `{remote}`"
                );
            }
            Self::Model { name, files } => {
                let show = ShowModelFiles { name };
                let found = retried(async || if_stored(api.call(&show).await)).await?;
                let Some(theirs) = found.and_then(|model| model.files) else { return Ok(()) };
                ensure!(
                    theirs.len() == files.len()
                        && theirs.iter().all(|file| files.contains(&file.digest)),
                    "`{name}` is one model here, and another on `{remote}`; name the path of your \
                    model, or run `node model remove {name}` to use the one on `{remote}`"
                );
            }
        }
        Ok(())
    }
}

/// Returns the module that the remote has stored under a name. Its own version of a built-in
/// workload does not count.
async fn module_named(api: &NodeClient, name: &ModuleName) -> anyhow::Result<Option<Digest>> {
    let show = ShowModule { module: ModuleKey::Name(name.clone()) };
    let found = retried(async || if_stored(api.call(&show).await)).await?;
    Ok(found.filter(|module| module.names.contains(name)).map(|module| module.digest))
}

fn if_stored<T>(found: Result<T, ApiError>) -> anyhow::Result<Option<T>> {
    match found {
        Err(ApiError::Refused(problem))
            if ["no_such_module", "model_not_found", "not_found"].contains(&&*problem.code) =>
        {
            Ok(None)
        }
        found => Ok(Some(found?)),
    }
}
