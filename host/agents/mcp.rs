//! `ToolServer`: the tools of the Model Context Protocol, on any transport.

mod schema;
mod content;
mod component;
mod python;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use futures_util::future::BoxFuture;
use rmcp::model::{
    CallToolRequestParams, CallToolResponse, CallToolResult, ContentBlock, Implementation,
    JsonObject, ListToolsResult, PaginatedRequestParams, ProgressNotificationParam,
    ServerCapabilities, ServerConfig,
};
use rmcp::service::RequestContext;
use rmcp::transport::async_rw::AsyncRwTransport;
use rmcp::{ErrorData, RoleServer, ServerHandler, ServiceExt as _};
use tokio_util::sync::CancellationToken;

pub use self::component::ComponentTool;
pub use self::python::PythonTool;
use crate::agent::SessionAgent;
use crate::session::{RUN_PYTHON, StepLimits, ToolClient};
use compute_base::blocking::blocking;
use compute_jobs::job::PolicyChoice;
use compute_market::{Order, within};
use compute_remote::BatchClient;
use compute_runner::policy_warning::PolicyWarning;

/// Interval at which a client that asks for progress hears of a running call.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

/// Longest message of a client: the longest code, with each byte escaped.
pub const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// A clone serves the same session.
#[derive(Clone)]
pub struct ToolServer {
    client: ToolClient,
    /// The warning of an HTTP request. A command learns of one with each run.
    pub(crate) warning: Option<PolicyWarning>,
    limits: StepLimits,
    python: Option<PythonTool>,
    agent: SessionAgent,
    components: Arc<[ComponentTool]>,
    /// Makes sure that the client's node runs. May block.
    prepare: Arc<dyn Fn() -> anyhow::Result<()> + Send + Sync>,
    /// The order that pays for the runs. The SDK calls a tool in a task of its own.
    order: Option<Arc<Order>>,
    /// Ends the call of an HTTP request, whose cancellation arrives in another one.
    cancelled: CancellationToken,
}

impl ToolServer {
    pub fn new(
        client: BatchClient,
        policy: PolicyChoice,
        limits: StepLimits,
        python: Option<PythonTool>,
        components: Vec<ComponentTool>,
    ) -> Self {
        Self {
            client: ToolClient { client, policy: Some(policy) },
            warning: None,
            limits,
            python,
            agent: SessionAgent::default(),
            components: ComponentTool::with_distinct_names(components, RUN_PYTHON).into(),
            prepare: Arc::new(|| Ok(())),
            order: None,
            cancelled: CancellationToken::new(),
        }
    }

    /// Calls `prepare` before each run.
    #[must_use]
    pub fn preparing(
        self,
        prepare: impl Fn() -> anyhow::Result<()> + Send + Sync + 'static,
    ) -> Self {
        Self { prepare: Arc::new(prepare), ..self }
    }

    /// Serves an agent that earlier HTTP requests may have served.
    pub(crate) fn for_agent(self, agent: SessionAgent) -> Self {
        Self { agent, ..self }
    }

    /// Serves the current HTTP request, whose order pays for the runs.
    pub(crate) fn for_request(self, cancelled: CancellationToken) -> Self {
        Self { order: Order::current(), cancelled, ..self }
    }

    /// Serves one client on standard input and output, until it leaves. Without the box, the
    /// caller's package would compile the protocol again.
    pub fn serve_stdio(self) -> BoxFuture<'static, anyhow::Result<()>> {
        Box::pin(async {
            let transport = AsyncRwTransport::new_server(tokio::io::stdin(), tokio::io::stdout());
            let service = self.serve(transport.with_max_line_length(MESSAGE_BYTES_MAX)).await;
            service.context("an MCP client must start this command")?.waiting().await?;
            Ok(())
        })
    }

    async fn call(&self, name: &str, arguments: JsonObject) -> anyhow::Result<CallToolResult> {
        let prepare = self.prepare.clone();
        blocking(move || prepare()).await??;
        if let Some(python) = self.python.as_ref().filter(|_| name == RUN_PYTHON) {
            return python.call(&self.client, self.limits, &self.agent, arguments).await;
        }
        let tool = self.components.iter().find(|tool| tool.name() == name);
        let tool = tool.with_context(|| format!("there is no tool `{name}`"))?;
        tool.call(&self.client, self.limits.choice, arguments).await
    }
}

/// Sends the seconds that a call has taken, if its client asks for progress. Never returns.
async fn report_progress(context: &RequestContext<RoleServer>) {
    let Some(token) = context.meta.get_progress_token() else {
        return std::future::pending().await;
    };
    for count in 1..u32::MAX {
        tokio::time::sleep(PROGRESS_EVERY).await;
        let seconds = (PROGRESS_EVERY * count).as_secs_f64();
        // If the client has gone, the call is cancelled.
        let _ = context
            .peer
            .notify_progress(ProgressNotificationParam::new(token.clone(), seconds))
            .await;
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
        let mut tools = Vec::new();
        if let Some(python) = &self.python {
            tools.push(python.description().await);
        }
        tools.extend(self.components.iter().map(ComponentTool::description));
        Ok(ListToolsResult::with_all_items(tools))
    }

    async fn call_tool(
        &self,
        request: CallToolRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        let call = self.call(&request.name, request.arguments.unwrap_or_default());
        let called = tokio::select! {
            result = within(self.order.clone(), call) => Some(result),
            () = context.ct.cancelled() => None,
            () = self.cancelled.cancelled() => None,
            () = report_progress(&context) => None,
        };
        let result = called.unwrap_or_else(|| Err(anyhow!("the call was cancelled")));
        // A model can act on the result of a tool, but sees no error of the protocol.
        let failed = |error| CallToolResult::error(vec![ContentBlock::text(format!("{error:#}"))]);
        let mut result = result.unwrap_or_else(failed);
        if let Some(warning) = self.warning.clone().or_else(PolicyWarning::take_printed) {
            result.content.push(ContentBlock::text(format!("Warning: {}", warning.text())));
        }
        Ok(result.into())
    }
}
