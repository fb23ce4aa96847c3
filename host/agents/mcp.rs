//! `ToolServer`: the tools of the Model Context Protocol, on any transport.

mod schema;
mod content;
mod component;

use std::sync::Arc;

use anyhow::{Context as _, bail};
use rmcp::model::{
    CallToolRequestParams, CallToolResponse, CallToolResult, ContentBlock, Implementation,
    JsonObject, ListToolsResult, PaginatedRequestParams, ServerCapabilities, ServerConfig, Tool,
};
use rmcp::service::RequestContext;
use rmcp::transport::async_rw::AsyncRwTransport;
use rmcp::{ErrorData, RoleServer, ServerHandler, ServiceExt as _};
use serde_json::{Value, json};

pub use self::component::ComponentTool;
use crate::runtimes::{Runtimes, StoredRuntime};
use crate::session::{PythonSession, RUN_PYTHON};
use compute_base::binary::Binary;
use compute_base::blocking::blocking;
use compute_batch::{BatchClient, of_module};
use compute_market::{Order, within};
use compute_slices::batch::BatchRequest;
use compute_slices::job::LimitsChoice;

/// Longest message of a client: the longest code, with each byte escaped.
pub const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// A clone serves the same session.
#[derive(Clone)]
pub struct ToolServer {
    client: BatchClient,
    limits: LimitsChoice,
    python: Option<PythonTool>,
    components: Arc<[ComponentTool]>,
    /// Makes sure that the client's node runs. May block.
    prepare: Arc<dyn Fn() -> anyhow::Result<()> + Send + Sync>,
    /// The order that pays for the runs. The SDK calls a tool in a task of its own.
    order: Option<Arc<Order>>,
}

#[derive(Clone)]
struct PythonTool {
    session: PythonSession,
    request: BatchRequest,
    packages: String,
}

impl ToolServer {
    pub fn new(client: BatchClient, limits: LimitsChoice, components: Vec<ComponentTool>) -> Self {
        let components = ComponentTool::with_distinct_names(components, RUN_PYTHON).into();
        let prepare = Arc::new(|| Ok(()));
        Self { client, limits, python: None, components, prepare, order: None }
    }

    /// Offers `run_python`.
    #[must_use]
    pub fn with_python(
        self,
        session: PythonSession,
        runtimes: &Runtimes,
        runtime: &StoredRuntime,
    ) -> Self {
        let request = BatchRequest {
            args: Binary(runtime.step_args()),
            assets: vec![runtimes.root_source(runtime)],
            limits: self.limits,
            ..of_module(runtime.module, "the runtime")
        };
        let packages = runtime.packages.join(", ");
        Self { python: Some(PythonTool { session, request, packages }), ..self }
    }

    /// Calls `prepare` before each run.
    #[must_use]
    pub fn preparing(
        self,
        prepare: impl Fn() -> anyhow::Result<()> + Send + Sync + 'static,
    ) -> Self {
        Self { prepare: Arc::new(prepare), ..self }
    }

    /// Lets the order of the current request pay for the runs.
    pub(crate) fn for_current_order(self) -> Self {
        Self { order: Order::current(), ..self }
    }

    /// Serves one client on standard input and output, until it leaves.
    pub async fn serve_stdio(self) -> anyhow::Result<()> {
        let transport = AsyncRwTransport::new_server(tokio::io::stdin(), tokio::io::stdout());
        let service = self.serve(transport.with_max_line_length(MESSAGE_BYTES_MAX)).await;
        service.context("an MCP client must start this command")?.waiting().await?;
        Ok(())
    }

    async fn call(&self, name: &str, arguments: JsonObject) -> anyhow::Result<CallToolResult> {
        let prepare = self.prepare.clone();
        blocking(move || prepare()).await??;
        if let Some(python) = self.python.as_ref().filter(|_| name == RUN_PYTHON) {
            return python.call(&self.client, arguments).await;
        }
        let tool = self.components.iter().find(|tool| tool.name() == name);
        let tool = tool.with_context(|| format!("there is no tool `{name}`"))?;
        tool.call(&self.client, self.limits, arguments).await
    }
}

impl PythonTool {
    fn description(&self) -> Tool {
        let packages = match self.packages.as_str() {
            "" => "Only the standard library exists".to_owned(),
            packages => format!("These packages exist beside the standard library: {packages}"),
        };
        let text = format!(
            "Runs Python in a sandbox, and returns what it prints, the value of its last \
            expression, a traceback, figures as images, and the names of changed files. \
            {packages}. The working directory has the user's files. Files there persist between \
            calls; variables and imports do not. There is no network, no pip, no subprocess, no \
            thread and no asyncio. numpy's default integer has 32 bits and overflows silently, also \
            in pandas, so pass dtype='int64', and write astype('int64') for astype(int). Each call \
            has a proof by which it can be run again."
        );
        let schema = json!({
            "type": "object",
            "properties": { "code": { "type": "string", "description": "The Python code to run." } },
            "required": ["code"],
            "additionalProperties": false,
        });
        Tool::new(RUN_PYTHON, text, rmcp::model::object(schema))
    }

    async fn call(
        &self,
        client: &BatchClient,
        mut arguments: JsonObject,
    ) -> anyhow::Result<CallToolResult> {
        let (Some(Value::String(code)), true) = (arguments.remove("code"), arguments.is_empty())
        else {
            bail!("`{RUN_PYTHON}` takes one argument, `code`, which is a string");
        };
        Ok(content::of_step(self.session.run(client, self.request.clone(), code).await?))
    }
}

impl ServerHandler for ToolServer {
    fn get_info(&self) -> ServerConfig {
        ServerConfig::new(ServerCapabilities::builder().enable_tools().build())
            .with_server_info(Implementation::new("compute-node", env!("CARGO_PKG_VERSION")))
    }

    async fn list_tools(
        &self,
        _: Option<PaginatedRequestParams>,
        _: RequestContext<RoleServer>,
    ) -> Result<ListToolsResult, ErrorData> {
        let python = self.python.iter().map(PythonTool::description);
        let components = self.components.iter().map(ComponentTool::description);
        Ok(ListToolsResult::with_all_items(python.chain(components).collect()))
    }

    async fn call_tool(
        &self,
        request: CallToolRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        let call = self.call(&request.name, request.arguments.unwrap_or_default());
        let called = context.ct.run_until_cancelled(within(self.order.clone(), call)).await;
        let result = called.unwrap_or_else(|| Err(anyhow::anyhow!("the call was cancelled")));
        // A model can act on the result of a tool, but sees no error of the protocol.
        let failed = |error| CallToolResult::error(vec![ContentBlock::text(format!("{error:#}"))]);
        Ok(result.unwrap_or_else(failed).into())
    }
}
