//! `PythonTool`: a session as the tool `run_python`.

use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use rmcp::model::{CallToolResult, JsonObject, Tool, ToolAnnotations};
use serde::Deserialize;
use serde_json::json;

use super::content;
use crate::agent::{SessionAgent, SharingNotice};
use crate::leaks::LeakWatch;
use crate::runtimes::{Runtimes, StoredRuntime};
use crate::session::{PythonSession, RUN_PYTHON, StepCall, StepLimits, ToolClient};
use compute_base::blocking::blocking;
use compute_jobs::modules::ModuleName;

#[derive(Clone)]
pub struct PythonTool {
    pub session: PythonSession,
    pub watch: Option<Arc<LeakWatch>>,
    pub runtimes: Arc<Runtimes>,
    /// The runtime is looked up for each call, so the user can fetch it meanwhile.
    pub runtime: ModuleName,
    /// The time zone of a hosted session's client.
    pub time_zone: Option<String>,
    /// The words that begin a command for this data directory.
    pub program: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PythonArguments {
    code: Option<String>,
    reset: Option<bool>,
}

impl PythonTool {
    async fn runtime(&self) -> anyhow::Result<StoredRuntime> {
        let tool = self.clone();
        blocking(move || tool.runtimes.find(&tool.runtime)).await?.map_err(|it| self.for_user(&it))
    }

    /// Words an error whose remedy is a command, which only the user can run.
    fn for_user(&self, error: &anyhow::Error) -> anyhow::Error {
        let remedy = format!("{error:#}").replace("`node ", &format!("`{} ", self.program));
        anyhow!("{remedy}. Ask the user to do that, and then call again")
    }

    pub(super) async fn description(&self) -> Tool {
        let runtime = self.runtime().await;
        let facts =
            runtime.map_or_else(|why| format!("It cannot run yet: {why}."), |it| facts_of(&it));
        let text = format!(
            "Runs Python in a sandbox, and returns what it prints, the value of its last \
            expression, a traceback, figures as images, and the names of changed files. The working \
            directory has the user's files, which persist between calls. There is no \
            network, no pip, no subprocess and no thread. Each call has a proof by which it can be \
            run again. {facts}"
        );
        let text = self.watch.iter().fold(text, |text, it| text + &it.rules.description());
        let reset = "Forget all variables and imports first; files stay.";
        let schema = json!({
            "type": "object",
            "properties": {
                "code": { "type": "string", "description": "The Python code to run." },
                "reset": { "type": "boolean", "description": reset },
            },
            "required": ["code"],
        });
        // The journal has a copy of each file that a call replaces.
        let hints = ToolAnnotations::new().read_only(false).destructive(false).open_world(false);
        Tool::new(RUN_PYTHON, text, rmcp::model::object(schema)).with_annotations(hints)
    }

    pub(super) async fn call(
        &self,
        client: &ToolClient,
        limits: StepLimits,
        agent: &SessionAgent,
        arguments: JsonObject,
    ) -> anyhow::Result<CallToolResult> {
        let usage = || format!("`{RUN_PYTHON}` takes the string `code`, and the boolean `reset`");
        let PythonArguments { code, reset } =
            serde_json::from_value(arguments.into()).with_context(usage)?;
        let reset = reset.unwrap_or(false);
        let code = code.or(reset.then(String::new)).with_context(usage)?;
        let runtime = self.runtime().await?;
        let call = StepCall {
            code,
            reset,
            agent: agent.clone(),
            names_version: self.runtime.token().is_some(),
            outdated: runtime.check_choice(&self.runtime).err().map(|it| self.for_user(&it)),
            time_zone: self.time_zone.clone(),
        };
        let report = self.session.run(client, &self.runtimes, runtime, limits, call).await;
        // A call that fails may have sent the files too.
        let leaks: Vec<_> = self.watch.iter().flat_map(|it| it.take_notes()).collect();
        let with_leaks = |error| leaks.iter().fold(error, |error, it| anyhow!("{error:#}\n{it}"));
        let mut report = report.map_err(with_leaks)?;
        report.notes.splice(..0, leaks);
        let mut warning = None;
        match agent.take_notice() {
            Some(SharingNotice::Inherited(note)) => report.notes.insert(0, note),
            Some(SharingNotice::Interleaved(text)) => {
                warning = Some(content::text(text.as_bytes()))
            }
            None => {}
        }
        let mut result = content::of_step(report);
        result.content.splice(..0, warning);
        Ok(result)
    }
}

fn facts_of(runtime: &StoredRuntime) -> String {
    let version = runtime.version();
    let state = match version.is_some_and(|version| version.keeps_state) {
        true => {
            "As in a notebook, variables and imports persist too. All clients of this session \
            share them: a gap in the step numbers of your results means that another one has run."
        }
        false => "Each call begins without variables and imports.",
    };
    let packages = match runtime.packages.join(", ").as_str() {
        "" => "Only the standard library exists.".to_owned(),
        packages => format!("These packages exist beside the standard library: {packages}."),
    };
    let facts = version.map(|version| version.facts).unwrap_or_default();
    [[state, packages.as_str()].as_slice(), facts].concat().join(" ")
}
