//! The MCP server handler, which routes requests for tools, prompts, resources, skills and
//! subscriptions.

use std::io;
use std::sync::Arc;

use http::request::Parts;
use nexus_dispatch::{Dispatcher, ZoneClient};
use nexus_resources::Tenant;
use nexus_service_api::Context;
use rmcp::model::{
    CallToolRequestParams, CallToolResponse, ContentBlock, GetPromptRequestParams,
    GetPromptResponse, GetSkillRequestParams, GetSkillResult, Implementation,
    ListPromptsRequestMethod, ListPromptsResult, ListResourceTemplatesResult, ListSkillsResult,
    ListToolsResult, PaginatedRequestParams, ReadResourceRequestParams, ReadResourceResponse,
    ServerCapabilities, ServerConfig, SubscribeRequestParams, SubscriptionFilter, Tool,
    UnsubscribeRequestParams,
};
use rmcp::service::{RequestContext, SubscriptionContext};
use rmcp::{ErrorData, RoleServer, ServerHandler};

use crate::answer::{refusal, with_notes};
use crate::conversations::Conversations;
use crate::files::Files;
use crate::operations::Operations;
use crate::profile::Profile;
use crate::read_history::ReadHistory;
use crate::resources::protocol_error;
use crate::tools::{self, Call, ToolDescriptor};
use crate::watching::{self, WATCHED_MAX, Watched};
use crate::{WorkflowTool, lookalike, prompts, proposal, resources, schema, skills, workflows};

/// The handler of one MCP connection or, with a stateless protocol version, of one request.
pub struct Handler {
    dispatcher: Arc<dyn Dispatcher>,
    profile: Profile,
    operations: Option<Arc<dyn Operations>>,
    seen: Arc<ReadHistory>,
    watched: Watched,
    conversations: Arc<Conversations>,
}

impl Handler {
    /// Returns a factory that creates a handler for each MCP connection, up to `sessions_max` at a
    /// time.
    #[doc(hidden)]
    pub fn factory(
        dispatcher: Arc<dyn Dispatcher>,
        profile: Profile,
        operations: Option<Arc<dyn Operations>>,
        sessions_max: usize,
    ) -> impl Fn() -> io::Result<Self> + Clone {
        let conversations = Arc::<Conversations>::default();
        move || {
            // Each live handler holds one reference.
            if Arc::strong_count(&conversations) > sessions_max {
                let message = "too many MCP connections are open; close some, or try again later";
                return Err(io::Error::other(message));
            }
            Ok(Self {
                dispatcher: Arc::clone(&dispatcher),
                profile,
                operations: operations.clone(),
                seen: Arc::default(),
                watched: Watched::default(),
                conversations: Arc::clone(&conversations),
            })
        }
    }

    fn call(&self, request: &RequestContext<RoleServer>) -> Result<Call<'_>, ErrorData> {
        let (parts, context) = caller(request)?;
        let seen = self
            .conversations
            .of(context, &parts.headers, self.profile, &self.seen)
            .map_err(protocol_error)?;
        Ok(Call {
            files: self.files(request)?,
            has_session: seen.is_some(),
            seen: seen.unwrap_or_else(|| Arc::clone(&self.seen)),
            paths: Default::default(),
            operations: self.operations.as_deref(),
        })
    }

    async fn workflows(
        &self,
        request: &RequestContext<RoleServer>,
    ) -> Result<Vec<WorkflowTool>, ErrorData> {
        Ok(match (&self.operations, self.profile) {
            (Some(operations), Profile::Files) => operations.workflows(caller(request)?.1).await,
            _ => Vec::new(),
        })
    }

    fn may_change_files(&self, tool: &str) -> bool {
        let hints = self.get_tool(tool).and_then(|tool| tool.annotations);
        hints.is_some_and(|hints| hints.read_only_hint == Some(false))
    }

    /// Returns a client that accesses the zone as the caller of this request.
    fn files(&self, request: &RequestContext<RoleServer>) -> Result<Files, ErrorData> {
        let (dispatcher, context) = (Arc::clone(&self.dispatcher), caller(request)?.1);
        Ok(Files(ZoneClient::new(dispatcher, context.clone())))
    }
}

/// Returns the tools that a caller has in every profile.
fn own_tools(context: &Context) -> &'static [ToolDescriptor] {
    match context.principal.proposal() {
        Some(_) => proposal::TOOLS,
        None => &[],
    }
}

/// Returns the HTTP request that carried a message, and the caller's identity.
fn caller(request: &RequestContext<RoleServer>) -> Result<(&Parts, &Context), ErrorData> {
    let parts = request.extensions.get::<Parts>();
    let caller = parts.and_then(|parts| Some((parts, parts.extensions.get::<Context>()?)));
    caller
        .ok_or_else(|| ErrorData::invalid_request("the request does not identify its caller", None))
}

impl ServerHandler for Handler {
    fn get_info(&self) -> ServerConfig {
        let capabilities = ServerCapabilities::builder()
            .enable_tools()
            .enable_resources()
            .enable_resources_subscribe();
        // The prompts refer to tools that the other profiles lack.
        let mut capabilities = match self.profile {
            Profile::Files => capabilities.enable_prompts().build(),
            _ => capabilities.build(),
        };
        if self.profile == Profile::Files && self.operations.is_some() {
            capabilities.extensions =
                Some([(skills::EXTENSION.to_owned(), Default::default())].into());
        }
        let name = Implementation::new("nexus", env!("CARGO_PKG_VERSION")).with_title("Nexus");
        ServerConfig::new(capabilities)
            .with_server_info(name)
            .with_instructions(self.profile.instructions())
    }

    async fn list_tools(
        &self,
        _: Option<PaginatedRequestParams>,
        context: RequestContext<RoleServer>,
    ) -> Result<ListToolsResult, ErrorData> {
        let (mut tools, offered) = (self.profile.tools(), self.workflows(&context).await?);
        tools.extend(offered.into_iter().map(workflows::described));
        let own = own_tools(caller(&context)?.1);
        tools.extend(own.iter().map(ToolDescriptor::described));
        for tool in &mut tools {
            schema::make_portable(Arc::make_mut(&mut tool.input_schema));
        }
        Ok(ListToolsResult::with_all_items(tools))
    }

    fn get_tool(&self, name: &str) -> Option<Tool> {
        let mut tools = self.profile.tools().into_iter();
        tools.find(|tool| tool.name == name)
    }

    async fn call_tool(
        &self,
        request: CallToolRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        let (mut call, name) = (self.call(&context)?, &request.name);
        let notes = call.files.0.take_notes();
        let arguments = request.arguments.unwrap_or_default();
        let own = own_tools(call.files.context());
        let work = if let Some(run) = self.profile.find(name).or(tools::find(own, name)) {
            run(&call, arguments)
        } else {
            let mut offered = self.workflows(&context).await?.into_iter();
            let workflow = offered.find(|tool| tool.name == *name).ok_or_else(|| {
                ErrorData::invalid_params(format!("there is no tool {name}; see tools/list"), None)
            })?;
            Box::pin(workflows::run(&call, workflow, arguments))
        };
        let tenant = caller(&context)?.0.extensions.get::<Tenant>();
        let work = tenant.copied().unwrap_or_default().scope(work);
        // Stop the work if the client cancels the call or disconnects.
        let answer = context.ct.run_until_cancelled(work);
        let Some(answer) = answer.await else {
            return Err(ErrorData::internal_error("the call was cancelled", None));
        };
        if let (Err(error), Some(operations)) = (&answer, call.operations) {
            operations.failed(call.files.context(), name, error);
        }
        let answer = match answer {
            Ok(mut answer) => {
                if !own.is_empty() && self.may_change_files(name) {
                    answer.content.push(ContentBlock::text(proposal::NOTE));
                }
                with_notes(answer, &notes)
            }
            Err(error) => {
                let paths = std::mem::take(&mut *call.paths.lock());
                refusal(&lookalike::with_hint(&call.files, &paths, error).await)
            }
        };
        Ok(answer.into())
    }

    async fn list_prompts(
        &self,
        _: Option<PaginatedRequestParams>,
        _: RequestContext<RoleServer>,
    ) -> Result<ListPromptsResult, ErrorData> {
        match self.profile {
            Profile::Files => Ok(ListPromptsResult::with_all_items(prompts::described())),
            _ => Err(ErrorData::method_not_found::<ListPromptsRequestMethod>()),
        }
    }

    async fn get_prompt(
        &self,
        request: GetPromptRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<GetPromptResponse, ErrorData> {
        let files = self.files(&context)?;
        let arguments = request.arguments.unwrap_or_default();
        let question = match self.profile {
            Profile::Files => prompts::get(&files, &request.name, arguments).await,
            _ => None,
        };
        let question = question.ok_or_else(|| {
            let message = format!("there is no prompt {}; see prompts/list", request.name);
            ErrorData::invalid_params(message, None)
        })?;
        question.map(Into::into).map_err(protocol_error)
    }

    async fn list_resource_templates(
        &self,
        _: Option<PaginatedRequestParams>,
        _: RequestContext<RoleServer>,
    ) -> Result<ListResourceTemplatesResult, ErrorData> {
        let templates = vec![resources::files()];
        Ok(ListResourceTemplatesResult::with_all_items(templates))
    }

    async fn read_resource(
        &self,
        request: ReadResourceRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<ReadResourceResponse, ErrorData> {
        let (call, uri) = (self.call(&context)?, &request.uri);
        // A skill's files need no size limit here, because the skill as a whole has one.
        let (path, bytes_max) = match uri.starts_with(skills::SCHEME) {
            true => (skills::path(&call, uri).await, u64::MAX),
            false => (resources::path(uri), resources::BYTES_MAX),
        };
        let path = path.map_err(protocol_error)?;
        let contents = resources::read(&call.files, uri, &path, bytes_max).await;
        contents.map(Into::into).map_err(protocol_error)
    }

    async fn list_skills(
        &self,
        page: Option<PaginatedRequestParams>,
        context: RequestContext<RoleServer>,
    ) -> Result<ListSkillsResult, ErrorData> {
        let after = page.and_then(|page| page.cursor).unwrap_or_default();
        let call = self.call(&context)?;
        skills::list(&call, &after).await.map_err(protocol_error)
    }

    async fn get_skill(
        &self,
        request: GetSkillRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<GetSkillResult, ErrorData> {
        let call = self.call(&context)?;
        skills::get(&call, &request.uri)
            .await
            .map_err(protocol_error)
    }

    async fn subscribe(
        &self,
        request: SubscribeRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<(), ErrorData> {
        let files = self.files(&context)?;
        let watched = self.watched.add(&files, request.uri, context.peer);
        watched.await.map_err(protocol_error)
    }

    async fn unsubscribe(
        &self,
        request: UnsubscribeRequestParams,
        _: RequestContext<RoleServer>,
    ) -> Result<(), ErrorData> {
        self.watched.remove(&request.uri);
        Ok(())
    }

    fn accepted_subscription_filter(
        &self,
        requested: &SubscriptionFilter,
    ) -> Option<SubscriptionFilter> {
        let uris = requested.resource_subscriptions.iter().flatten();
        let uris = uris.filter(|uri| resources::path(uri).is_ok()).cloned();
        let accepted = SubscriptionFilter::builder().resource_subscriptions(uris.take(WATCHED_MAX));
        Some(accepted.build())
    }

    async fn listen(&self, call: SubscriptionContext) -> Result<(), ErrorData> {
        let files = self.files(call.request_context())?;
        watching::listen(&files, &call)
            .await
            .map_err(protocol_error)
    }
}
