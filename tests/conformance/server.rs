//! An MCP handler that serves the conformance fixtures and forwards everything else to the real MCP
//! server.

#![expect(
    deprecated,
    reason = "the suite tests features of older protocol versions"
)]

use nexus_mcp::Door;
use rmcp::model::{
    CallToolRequestParams, CallToolResponse, CallToolResult, CompleteRequestParams, CompleteResult,
    GetPromptRequestParams, GetPromptResponse, GetPromptResult, ListPromptsResult,
    ListResourceTemplatesResult, ListResourcesResult, ListToolsResult, LoggingLevel,
    PaginatedRequestParams, ReadResourceRequestParams, ReadResourceResponse, ReadResourceResult,
    ServerConfig, ServerRequest, SetLevelRequestParams, SubscribeRequestParams, SubscriptionFilter,
    Tool, UnsubscribeRequestParams,
};
use rmcp::service::{RequestContext, SubscriptionContext};
use rmcp::{ErrorData, RoleServer, ServerHandler};
use serde_json::{Value, json};
use tokio::sync::broadcast;

use crate::fixtures::{FIXTURES, filled, model};
use crate::rounds;

type Context = RequestContext<RoleServer>;
/// A channel that announces which list has changed.
pub(crate) type Changes = broadcast::Sender<&'static str>;

const TOOLS: &str = "test_trigger_tool_change";
const PROMPTS: &str = "test_trigger_prompt_change";
const LOGS: [&str; 2] = ["test_tool_with_logging", "test_logging_tool"];
const PROGRESS: &str = "test_tool_with_progress";
const ROUNDS_OF_A_PROMPT: &str = "test_input_required_result_prompt";
const OURS: &str = "test://";

pub(crate) struct Server {
    door: Door,
    changes: Changes,
}

impl Server {
    pub(crate) fn new(door: Door, changes: Changes) -> Self {
        Self { door, changes }
    }

    async fn fixture(
        &self,
        ask: &CallToolRequestParams,
        context: &Context,
    ) -> Result<Option<CallToolResponse>, ErrorData> {
        let name = &*ask.name;
        if let Some(answer) = FIXTURES.tools.get(name) {
            return Ok(Some(model::<CallToolResult>(answer.clone()).into()));
        }
        if let Some(question) = FIXTURES.asks.get(name) {
            let request: ServerRequest = filled(&question.request, ask.arguments.as_ref());
            let answer = context.peer.send_request(request).await;
            let answer =
                answer.map_err(|error| ErrorData::internal_error(error.to_string(), None))?;
            return Ok(Some(said(&format!(
                "The client answered {}",
                json!(answer)
            ))));
        }
        if FIXTURES.rounds.contains_key(name) {
            let client = context.client_capabilities().unwrap_or_default();
            let state = ask.request_state.as_deref();
            let more = rounds::next(name, ask.input_responses.as_ref(), state, &client)?;
            return Ok(Some(
                more.map_or_else(|| said("state-ok: all is known"), Into::into),
            ));
        }
        match name {
            TOOLS | PROMPTS => {
                // Perhaps nobody listens.
                _ = self
                    .changes
                    .send(if name == TOOLS { TOOLS } else { PROMPTS });
            }
            PROGRESS => progress(context).await,
            name if LOGS.contains(&name) => log(context).await,
            _ => return Ok(None),
        }
        Ok(Some(said("Done")))
    }
}

fn said(text: &str) -> CallToolResponse {
    model::<CallToolResult>(json!({ "content": [{ "type": "text", "text": text }] })).into()
}

async fn progress(context: &Context) {
    let Some(token) = context.meta.get_progress_token() else {
        return;
    };
    for progress in [0, 50, 100] {
        let told = json!({ "progressToken": token, "progress": progress, "total": 100 });
        // Who asked may be gone.
        _ = context.peer.notify_progress(model(told)).await;
    }
}

async fn log(context: &Context) {
    // From 2026-07-28 on a request says what it wants logged.
    let is_new = context.meta.protocol_version().is_some();
    if is_new && context.meta.log_level().is_none() {
        return;
    }
    for text in [
        "Tool execution started",
        "Tool processing data",
        "Tool execution completed",
    ] {
        let told = json!({ "level": LoggingLevel::Info, "data": text });
        _ = context.peer.notify_logging_message(model(told)).await;
    }
}

fn tools() -> impl Iterator<Item = Tool> {
    let plain = FIXTURES
        .tools
        .keys()
        .chain(FIXTURES.rounds.keys())
        .map(String::as_str);
    let plain = plain.filter(|name| *name != ROUNDS_OF_A_PROMPT);
    let plain = plain.chain([TOOLS, PROMPTS, PROGRESS]).chain(LOGS);
    let asks = FIXTURES.asks.iter();
    let asks = asks.map(|(name, ask)| (name.as_str(), ask.arguments.as_slice()));
    plain
        .map(|name| (name, &[][..]))
        .chain(asks)
        .map(|(name, arguments)| {
            let properties = arguments
                .iter()
                .map(|name| (name.clone(), json!({ "type": "string" })));
            let properties: Value = properties.collect::<serde_json::Map<_, _>>().into();
            let schema =
                json!({ "type": "object", "properties": properties, "required": arguments });
            model(json!({ "name": name, "description": "A fixture", "inputSchema": schema }))
        })
}

impl ServerHandler for Server {
    fn get_info(&self) -> ServerConfig {
        let mut info = self.door.get_info();
        let mut capabilities = json!(info.capabilities);
        capabilities["logging"] = json!({});
        capabilities["completions"] = json!({});
        capabilities["tools"]["listChanged"] = json!(true);
        capabilities["prompts"]["listChanged"] = json!(true);
        info.capabilities = model(capabilities);
        info
    }

    async fn list_tools(
        &self,
        page: Option<PaginatedRequestParams>,
        context: Context,
    ) -> Result<ListToolsResult, ErrorData> {
        let mut all = self.door.list_tools(page, context).await?;
        all.tools.extend(tools());
        Ok(all)
    }

    fn get_tool(&self, name: &str) -> Option<Tool> {
        tools()
            .find(|tool| tool.name == name)
            .or_else(|| self.door.get_tool(name))
    }

    async fn call_tool(
        &self,
        ask: CallToolRequestParams,
        context: Context,
    ) -> Result<CallToolResponse, ErrorData> {
        match self.fixture(&ask, &context).await? {
            Some(answer) => Ok(answer),
            None => self.door.call_tool(ask, context).await,
        }
    }

    async fn list_resources(
        &self,
        _: Option<PaginatedRequestParams>,
        _: Context,
    ) -> Result<ListResourcesResult, ErrorData> {
        let resources = FIXTURES.resources.keys();
        let resources = resources
            .map(|uri| model(json!({ "uri": uri, "name": uri, "description": "A fixture" })));
        Ok(ListResourcesResult::with_all_items(resources.collect()))
    }

    async fn list_resource_templates(
        &self,
        page: Option<PaginatedRequestParams>,
        context: Context,
    ) -> Result<ListResourceTemplatesResult, ErrorData> {
        let mut all = self.door.list_resource_templates(page, context).await?;
        let template = json!({ "uriTemplate": "test://template/{id}/data", "name": "template" });
        all.resource_templates.push(model(template));
        Ok(all)
    }

    async fn read_resource(
        &self,
        ask: ReadResourceRequestParams,
        context: Context,
    ) -> Result<ReadResourceResponse, ErrorData> {
        let Some(contents) = FIXTURES.resources.get(&ask.uri) else {
            return self.door.read_resource(ask, context).await;
        };
        let mut contents = contents.clone();
        contents["uri"] = json!(ask.uri);
        Ok(ReadResourceResult::new(vec![model(contents)]).into())
    }

    async fn list_prompts(
        &self,
        page: Option<PaginatedRequestParams>,
        context: Context,
    ) -> Result<ListPromptsResult, ErrorData> {
        let mut all = self.door.list_prompts(page, context).await?;
        for (name, prompt) in &FIXTURES.prompts {
            let arguments = prompt.arguments.iter();
            let arguments: Vec<Value> = arguments
                .map(|name| json!({ "name": name, "required": true }))
                .collect();
            all.prompts.push(model(
                json!({ "name": name, "description": "A fixture", "arguments": arguments }),
            ));
        }
        all.prompts.push(model(
            json!({ "name": ROUNDS_OF_A_PROMPT, "description": "A fixture" }),
        ));
        Ok(all)
    }

    async fn get_prompt(
        &self,
        ask: GetPromptRequestParams,
        context: Context,
    ) -> Result<GetPromptResponse, ErrorData> {
        if ask.name == ROUNDS_OF_A_PROMPT {
            let client = context.client_capabilities().unwrap_or_default();
            let state = ask.request_state.as_deref();
            let more = rounds::next(&ask.name, ask.input_responses.as_ref(), state, &client)?;
            let simple = &FIXTURES.prompts["test_simple_prompt"].messages;
            return Ok(match more {
                Some(more) => more.into(),
                None => GetPromptResult::new(model(simple.clone())).into(),
            });
        }
        match FIXTURES.prompts.get(&ask.name) {
            Some(prompt) => {
                Ok(GetPromptResult::new(filled(&prompt.messages, ask.arguments.as_ref())).into())
            }
            None => self.door.get_prompt(ask, context).await,
        }
    }

    async fn complete(
        &self,
        _: CompleteRequestParams,
        _: Context,
    ) -> Result<CompleteResult, ErrorData> {
        Ok(model(
            json!({ "completion": { "values": ["paris", "park"], "total": 2, "hasMore": false } }),
        ))
    }

    async fn set_level(&self, _: SetLevelRequestParams, _: Context) -> Result<(), ErrorData> {
        Ok(())
    }

    async fn subscribe(
        &self,
        ask: SubscribeRequestParams,
        context: Context,
    ) -> Result<(), ErrorData> {
        match ask.uri.starts_with(OURS) {
            true => Ok(()),
            false => self.door.subscribe(ask, context).await,
        }
    }

    async fn unsubscribe(
        &self,
        ask: UnsubscribeRequestParams,
        context: Context,
    ) -> Result<(), ErrorData> {
        self.door.unsubscribe(ask, context).await
    }

    fn accepted_subscription_filter(
        &self,
        asked: &SubscriptionFilter,
    ) -> Option<SubscriptionFilter> {
        let mut accepted = self.door.accepted_subscription_filter(asked)?;
        accepted.tools_list_changed = asked.tools_list_changed;
        accepted.prompts_list_changed = asked.prompts_list_changed;
        Some(accepted)
    }

    async fn listen(&self, call: SubscriptionContext) -> Result<(), ErrorData> {
        let mut changes = self.changes.subscribe();
        let sink = call.sink().clone();
        let telling = async move {
            while let Ok(change) = changes.recv().await {
                // What was not asked for is not sent.
                _ = match change {
                    TOOLS => sink.notify_tool_list_changed().await,
                    _ => sink.notify_prompt_list_changed().await,
                };
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = telling => Ok(()),
            ended = self.door.listen(call) => ended,
        }
    }
}
