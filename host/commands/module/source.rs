//! The sources of `node module get --from`. None is trusted: each part has a pinned digest.

use std::path::Path;

use anyhow::{Context as _, bail};

use crate::guest;
use compute_agents::known::{FetchedProgram, KnownProgram};
use compute_base::digest::Digest;
use compute_files::assets::read_asset;
use compute_interface::client::BlockingClient;
use compute_interface::remote::{RemoteName, Remotes};
use compute_remote::{Session, modules as remote};
use compute_verifier::{GivenParts, JobParts, PathKind, pack};

/// Reads a program from the remote with the name `source`, or else from that path.
pub fn read(
    known: KnownProgram,
    source: &Path,
    session: &Session,
) -> anyhow::Result<FetchedProgram> {
    let remotes = Remotes::in_state(&session.state).names()?;
    let name = source.to_string_lossy().parse::<RemoteName>().ok();
    if let Some(name) = name.filter(|name| remotes.contains(name)) {
        let BlockingClient { runtime, client } = BlockingClient::remote(&session.state, &name)?;
        return known.assemble(
            |digest| runtime.block_on(remote::download(&client, digest)),
            |version| runtime.block_on(remote::download_root(&client, version.name)),
        );
    }
    match PathKind::of(source) {
        kind @ (PathKind::Pack | PathKind::Page) => read_pack(known, source, kind, session),
        _ if source.try_exists()? => known.read_wheels(source),
        _ => bail!("no file or remote has this name; `node remote add` gives an address a name"),
    }
}

fn read_pack(
    known: KnownProgram,
    path: &Path,
    kind: PathKind,
    session: &Session,
) -> anyhow::Result<FetchedProgram> {
    let mut parts = JobParts::new(session, guest::reader(session)?, GivenParts::default())?;
    let _files = pack::unpack(path, kind, &mut parts)?;
    let has = |program: &KnownProgram| parts.packed.keys().any(|it| program.has_digest(it));
    if !has(&known)
        && let Some(KnownProgram { name, .. }) = KnownProgram::all().find(has)
    {
        bail!("the pack has `{name}` instead; ask for that");
    }
    let part = |name: &str, digest: &Digest| {
        let file = parts.packed.get(digest).with_context(|| {
            format!("the pack lacks the {name} {digest}; `node proof pack --complete` includes it")
        })?;
        read_asset(name, file)
    };
    known.assemble(|digest| part("module", digest), |version| part("root tree", &version.root()))
}
