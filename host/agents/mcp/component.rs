//! `ComponentTool`: a function of a stored component as a tool.

use std::collections::HashSet;

use anyhow::{Context as _, ensure};
use rmcp::model::{CallToolResult, ContentBlock, JsonObject, Tool, ToolAnnotations};
use tempfile::NamedTempFile;

use super::{content, schema};
use crate::session::{ToolClient, run_on};
use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_base::time::system_clock;
use compute_jobs::job::{LimitsChoice, Pins};
use compute_runner::batch::{BatchJob, GuestSource};
use compute_sandbox::ComponentSummary;

/// Longest name of a tool, with room for a number: providers of models accept 64 bytes.
const NAME_BYTES_MAX: usize = 60;

/// The function by which componentize-py initializes a component while it builds it.
const INTERNAL: &str = "exports#init:";

#[derive(Clone)]
pub struct ComponentTool {
    name: String,
    module: Digest,
    function: String,
    signature: String,
    parameters: JsonObject,
}

impl ComponentTool {
    /// Returns a tool for each function of a linked component.
    pub fn all_of(shown_name: &str, module: Digest, wasm: &[u8]) -> anyhow::Result<Vec<Self>> {
        let mut signatures = ComponentSummary::of(wasm).functions;
        signatures.retain(|signature| !signature.starts_with(INTERNAL));
        ensure!(
            !signatures.is_empty(),
            "`{shown_name}` cannot be a tool: it is no component whose world exports functions"
        );
        let tool = |signature: String| {
            let (function, parameters) = schema::of_signature(&signature).with_context(|| {
                format!("`{shown_name}` cannot be a tool: `{signature}` has no JSON schema")
            })?;
            let bare = function.rsplit('#').next().unwrap_or_default().chars();
            let name = bare.map(|it| if it.is_ascii_alphanumeric() { it } else { '_' });
            let name = name.take(NAME_BYTES_MAX).collect();
            Ok(Self { name, module, function, signature, parameters })
        };
        signatures.into_iter().map(tool).collect()
    }

    /// Appends a number to each name that an earlier tool has.
    pub(super) fn with_distinct_names(mut tools: Vec<Self>, reserved: &str) -> Vec<Self> {
        let mut names = HashSet::from([reserved.to_owned()]);
        for tool in &mut tools {
            let bare = tool.name.clone();
            for number in 2.. {
                if names.insert(tool.name.clone()) {
                    break;
                }
                tool.name = format!("{bare}_{number}");
            }
        }
        tools
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn description(&self) -> Tool {
        let text =
            format!("Calls `{}` in a sandbox, and returns the result as JSON.", self.signature);
        let hints = ToolAnnotations::new().read_only(true).open_world(false);
        Tool::new(self.name.clone(), text, self.parameters.clone()).with_annotations(hints)
    }

    pub(super) async fn call(
        &self,
        client: &ToolClient,
        limits: LimitsChoice,
        arguments: JsonObject,
    ) -> anyhow::Result<CallToolResult> {
        let slice = NamedTempFile::new()?;
        std::fs::write(&slice, serde_json::to_vec(&arguments)?)?;
        let args = Binary(self.function.clone().into_bytes());
        let job = BatchJob::new(GuestSource::Stored(self.module), &self.name);
        let mut job = BatchJob { args, limits, ..job };
        job.unpinned = Pins::default().apply(&mut job.world, system_clock())?;
        let result = run_on(client, self.name(), job, slice.path()).await?.result;
        let shown = match result.outcome.is_done() {
            true => content::text(result.output.as_deref().unwrap_or_default()),
            false => content::text(result.reason().as_bytes()),
        };
        let proof = ContentBlock::text(format!("proof {}", result.proof.claim_digest()));
        Ok(content::result(vec![shown, proof], !result.outcome.is_done()))
    }
}
