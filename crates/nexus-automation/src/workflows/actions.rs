//! Implements each kind of workflow step. A step that changes files computes its output first, and
//! commits that output atomically with the change.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use nexus_api::{
    Append, Copy, FileText, ReadText, Remove, Rename, SearchPassages, SetTags, StepState,
    SubmitTask, Task, ZONE_MOUNT, ask,
};
use nexus_dispatch::requests::{Body, WriteFile};
use nexus_dispatch::{AnyAnswer, AnyRequest, Idempotency};
use nexus_fs::{
    At, Changed, Fingerprint, MoveOptions, RemoveOptions, Replace, Session, WriteOptions, is_within,
};
use nexus_kernel::{Durability, Error, Kind, Result};
use nexus_knowledge::{Knowledge, Requester};
use nexus_service_api::{HttpAnswer, HttpRequest, LanguageModel};
use serde_json::{Value, json};

use super::definition::Definition;
use super::fingerprints::{normal, unchanged};
use super::parameters::path_in;
use super::run::SESSION;
use super::runner::{Entry, Runner};
use super::step::{self, Action, Step};
use super::template::{Scope, Template};
use crate::context::{ZoneContext, check_depth, encode, truncated_to};

/// The maximum size of a string in a step's output.
pub(super) const TEXT_BYTES_MAX: usize = 128 << 10;
/// The maximum size of the output that an error message quotes.
const QUOTED_BYTES_MAX: usize = 1_000;
/// How many seconds a step waits for a mounted zone that is unavailable.
pub(super) const WAITS_MAX: usize = 20;

type MakeRequest<'a> = dyn Fn() -> AnyRequest + Sync + 'a;

/// One attempt at a step.
pub(super) struct Attempt<'a> {
    pub context: &'a ZoneContext,
    pub workflow: &'a Definition,
    /// The owner's `Session`. It distrusts symbolic links, because other users may control the
    /// paths that a step uses.
    pub files: Session,
    pub scope: &'a Scope,
    /// The runner and the step's entry in the execution record. This is `None` when a workflow is
    /// only being tested.
    pub recorded: Option<(&'a Runner, &'a Entry<'a>)>,
}

pub(super) fn model(context: &ZoneContext) -> Result<&dyn LanguageModel> {
    context
        .means
        .check_not_detached("the language model of workflows")?;
    let model = context.means.model.as_deref();
    model.ok_or_else(|| {
        Error::unsupported(
            "a `model` step needs a language model; configure one with the node's setting \
             `model.url`",
        )
    })
}

impl<'a> Attempt<'a> {
    pub(super) fn unrecorded(
        context: &'a ZoneContext,
        workflow: &'a Definition,
        files: &Session,
        scope: &'a Scope,
    ) -> Self {
        Self {
            context,
            workflow,
            files: files.distrusting_links(),
            scope,
            recorded: None,
        }
    }

    pub(super) async fn perform(&self, step: &Step) -> Result<Value> {
        let work = Box::pin(async {
            match &step.action {
                Action::Write(write) => self.write(write).await,
                Action::Move(moved) => self.rename(moved).await,
                Action::CopyTo(copy) => self.copy(copy).await,
                Action::Delete(delete) => self.delete(delete).await,
                Action::Task(task) => self.submit(task).await,
                Action::Approval(_) | Action::ForEach(_) => {
                    unreachable!("the runner performs these steps itself")
                }
                Action::Tag(tag) => self.tag(tag).await,
                Action::Parse(parse) => self.parse(parse).await,
                Action::Search(search) => self.search(search).await,
                Action::Remember(remember) => self.remember(remember).await,
                Action::Http(http) => self.http(http, step.timeout).await,
                Action::Mcp(mcp) => self.mcp(mcp, step.timeout).await,
                Action::Model(ask) => self.ask_model(ask, step.timeout).await,
                Action::Plugin(plugin) => self.plugin(plugin).await,
                Action::Run(run) => self.run(run, step.timeout).await,
            }
        });
        // The sandbox enforces the timeout itself, and reports the output up to that point.
        if matches!(step.action, Action::Run(_)) {
            return work.await;
        }
        let done = tokio::time::timeout(step.timeout, work).await;
        done.map_err(|_| {
            Error::limit(format!(
                "the step timed out after {:?}; increase its `timeout`",
                step.timeout
            ))
        })?
    }

    pub(super) fn recorded(&self) -> Result<(&Runner, &Entry<'_>)> {
        self.recorded.ok_or_else(|| {
            Error::unsupported(
                "this step cannot be performed in a workflow test, which changes nothing",
            )
        })
    }

    /// Returns a `Session` whose commit also records the step as finished with `output`. Use it for
    /// exactly one change.
    pub(super) fn finishing(&self, output: &Value) -> Result<Session> {
        let (_, entry) = self.recorded()?;
        Ok(self.files.noting(
            &entry.name,
            entry.value(StepState::Done, output.clone(), self.context.now())?,
        ))
    }

    /// Truncates `text` and returns whether it was too long. Secrets are masked first, because
    /// truncation could otherwise leave the start of a secret unmasked.
    pub(super) fn cut(&self, text: &str, bytes: usize) -> (String, bool) {
        let text = self
            .recorded
            .map_or_else(|| text.to_owned(), |(_, entry)| entry.mask.text(text));
        (truncated_to(&text, bytes).to_owned(), text.len() > bytes)
    }

    fn path(&self, given: Option<&Template>) -> Result<String> {
        path_in(given, self.workflow, self.scope)
    }

    fn texts(&self, templates: &[Template]) -> Result<Vec<String>> {
        templates
            .iter()
            .map(|template| template.text(self.scope))
            .collect()
    }

    fn maybe(&self, template: Option<&Template>) -> Result<Option<String>> {
        template
            .map(|template| template.text(self.scope))
            .transpose()
    }

    pub(super) fn pairs(
        &self,
        templates: &BTreeMap<String, Template>,
    ) -> Result<Vec<(String, String)>> {
        templates
            .iter()
            .map(|(name, value)| Ok((name.clone(), value.text(self.scope)?)))
            .collect()
    }

    fn knowledge(&self) -> Result<&Knowledge> {
        let knowledge = self.context.knowledge.as_deref();
        knowledge.ok_or_else(|| {
            Error::unsupported(
                "search and memories are disabled on this node; enable them by setting \
             `search.memory` above 0",
            )
        })
    }

    async fn write(&self, write: &step::Write) -> Result<Value> {
        let (path, content) = (
            self.path(Some(&write.path))?,
            write.content.text(self.scope)?,
        );
        let output = json!({ "path": path });
        self.put(path, content.into(), write.append, &output)
            .await?;
        Ok(output)
    }

    async fn put(&self, path: String, content: Bytes, append: bool, output: &Value) -> Result<()> {
        let approved = Box::pin(self.prepare_write(normal(&path))).await?;
        let (precondition, remote) = unchanged(approved.as_ref())?;
        let files = self.finishing(output)?;
        let options = ask!(WriteOptions {
            parents: true,
            precondition
        });
        let here = match append {
            true => files.append(&path, content.clone(), options).boxed(),
            false => files.write(&path, content.clone(), options).boxed(),
        };
        let request = || {
            let (path, content) = (path.clone(), content.clone());
            let options = nexus_api::WriteOptions {
                parents: true,
                precondition: remote.clone(),
                ..Default::default()
            };
            match append {
                true => AnyRequest::new(ask!(Append {
                    path,
                    content,
                    options
                })),
                false => AnyRequest::new(WriteFile {
                    path,
                    body: Body::Whole(content),
                    options,
                }),
            }
        };
        let etag = self.change(&[&path], here, &request).await?;
        if approved.is_some() {
            self.approve_written(normal(&path), etag, output).await?;
        }
        Ok(())
    }

    /// Makes a change in this zone or, if it meets a mount, through the router. Returns the new etag.
    pub(super) async fn change(
        &self,
        paths: &[&String],
        here: BoxFuture<'_, Result<Changed>>,
        request: &MakeRequest<'_>,
    ) -> Result<Option<String>> {
        let mut crosses = false;
        for path in paths {
            crosses |= self.crosses(path).await?;
        }
        if !crosses {
            match here.await {
                Err(why) if why.fact(ZONE_MOUNT).is_some() => {}
                changed => return changed.map(|it| Some(it.stat?.etag?.to_string())),
            }
        }
        self.check_below(paths[0]).await?;
        let mut answer = self.across(request).await?;
        let changed = answer.get_mut::<nexus_api::Changed>();
        Ok(changed.and_then(|it| it.stat.take()?.etag))
    }

    /// Sends a request across mounts. Another zone's commit cannot record the step, so the step's
    /// idempotency key makes sure that a change is applied once.
    pub(super) async fn across(&self, request: &MakeRequest<'_>) -> Result<AnyAnswer> {
        let key = self.recorded.map(|(_, entry)| Idempotency {
            key: entry.key.clone(),
            request: Vec::new(),
        });
        let tree = self.context.client(&self.files)?.with_idempotency(key);
        // A zone that is moving or restarting does not fail the step.
        for _ in 0..WAITS_MAX {
            match tree.dispatch(request()).await {
                Err(why) if why.kind() == Kind::Unavailable => {}
                answer => return answer,
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        tree.dispatch(request()).await
    }

    /// Returns the source, the destination and the options of a move or a copy.
    fn transfer(&self, moved: &step::Move) -> Result<(String, String, MoveOptions)> {
        let (from, mut to) = (self.path(moved.from.as_ref())?, self.path(Some(&moved.to))?);
        if to.ends_with('/') {
            to.push_str(from.rsplit('/').next().unwrap_or_default());
        }
        let replace = if moved.replace {
            Replace::Allow
        } else {
            Replace::Refuse
        };
        let options = MoveOptions {
            replace,
            parents: true,
            ..MoveOptions::default()
        };
        Ok((from, to, options))
    }

    async fn rename(&self, moved: &step::Move) -> Result<Value> {
        let (from, to, options) = self.transfer(moved)?;
        let output = json!({ "path": to });
        let if_match = Box::pin(self.prepare_transfer(&from, &to, true)).await?;
        let files = self.finishing(&output)?.if_matches(&from, if_match.clone());
        let request = || {
            AnyRequest::new(ask!(Rename {
                if_match: if_match.clone(),
                from: from.clone(),
                to: to.clone(),
                replace: options.replace,
                parents: true
            }))
        };
        let here = files.rename(&from, &to, options).boxed();
        self.change(&[&from, &to], here, &request).await?;
        Ok(output)
    }

    async fn copy(&self, copy: &step::CopyTo) -> Result<Value> {
        let (from, to, options) = self.transfer(copy)?;
        let output = json!({ "path": to, "source": from });
        let if_match = Box::pin(self.prepare_transfer(&from, &to, false)).await?;
        let files = self.finishing(&output)?.if_matches(&from, if_match.clone());
        let request = || {
            AnyRequest::new(ask!(Copy {
                if_match: if_match.clone(),
                from: from.clone(),
                to: to.clone(),
                replace: options.replace,
                parents: true
            }))
        };
        let here = files.copy(&from, &to, options).boxed();
        self.change(&[&from, &to], here, &request).await?;
        Ok(output)
    }

    async fn delete(&self, delete: &step::Delete) -> Result<Value> {
        let path = self.path(delete.path.as_ref())?;
        // An empty value would otherwise turn `old/{{ name }}` into the whole directory.
        if path.ends_with('/') || is_within(&self.workflow.path, &path) {
            return Err(Error::invalid(
                "a `delete` step refuses a path that ends in `/` or that contains the workflow's \
                 own file; check the path for an empty value",
            )
            .with("path", path));
        }
        // It would also turn `{{ name }}/build` into an absolute path.
        let is_meant = delete.path.as_ref().is_none_or(Template::begins_with_slash)
            || self.scope.event()["path"] == path;
        if !is_meant && !is_within(&path, &self.workflow.directory) {
            return Err(Error::invalid(
                "an inserted value leads outside the workflow's directory; to delete there, begin \
                 the path with a literal `/`",
            )
            .with("path", path));
        }
        let output = json!({ "deleted": path });
        let options = RemoveOptions {
            recursive: delete.recursive,
            ..RemoveOptions::default()
        };
        let approved = self.release(&path).await?;
        let etag = approved.get(normal(&path)).and_then(Fingerprint::etag);
        let files = self.finishing(&output)?.expecting(approved.clone());
        let request = || {
            AnyRequest::new(ask!(Remove {
                path: path.clone(),
                if_match: etag.map(str::to_owned),
                recursive: delete.recursive
            }))
        };
        let here = files.remove(&path, options).boxed();
        self.change(&[&path], here, &request).await?;
        Ok(output)
    }

    async fn submit(&self, task: &step::Task) -> Result<Value> {
        let (queue, (_, entry)) = (self.path(Some(&task.queue))?, self.recorded()?);
        let key = self
            .maybe(task.key.as_ref())?
            .unwrap_or_else(|| entry.key.clone());
        let output = json!({ "queue": queue, "id": self.files.task_id(&key) });
        let request = ask!(SubmitTask {
            queue,
            payload: self.scope.fill(&task.payload.0)?,
            capabilities: self.texts(&task.capabilities)?,
            priority: task.priority,
            delay_ms: task.delay.map(|delay| delay.0.as_millis() as u64),
            max_attempts: task.max_attempts,
            idempotency_key: Some(key),
        });
        if self.crosses(&request.queue).await? || self.files.is_eventual().await? {
            let task: Task = self
                .across(&|| AnyRequest::new(request.clone()))
                .await?
                .into_inner();
            return Ok(json!({ "queue": request.queue, "id": task.id }));
        }
        self.finishing(&output)?.submit_task(request).await?;
        Ok(output)
    }

    async fn tag(&self, tag: &step::Tag) -> Result<Value> {
        let (path, add, remove) = (
            self.path(tag.path.as_ref())?,
            self.texts(&tag.add)?,
            self.texts(&tag.remove)?,
        );
        let output = json!({ "path": path });
        let approved = self.check_approved(&path).await?;
        let files = self.finishing(&output)?.expecting(approved);
        let request = || {
            AnyRequest::new(ask!(SetTags {
                path: path.clone(),
                add: add.clone(),
                remove: remove.clone()
            }))
        };
        let here = files
            .set_tags(&path, &add, &remove, Durability::Sync)
            .boxed();
        self.change(&[&path], here, &request).await?;
        Ok(output)
    }

    async fn parse(&self, parse: &step::Parse) -> Result<Value> {
        let path = self.path(parse.path.as_ref())?;
        let approved = self.check_approved(&path).await?;
        let request = ask!(ReadText { path: path.clone() });
        // Erasure uses the source to find the executions that read a file.
        let (read, source): (FileText, _) = if self.crosses(&path).await? {
            (
                self.across(&|| AnyRequest::new(request.clone()))
                    .await?
                    .into_inner(),
                path,
            )
        } else {
            let read = self.knowledge()?.text(&self.files, request).await?;
            (read, self.files.locate(&path, At::Latest).await?.0)
        };
        self.check_untouched(&approved).await?;
        let (text, truncated) = self.cut(&read.text, TEXT_BYTES_MAX);
        let mut output = json!({ "text": text, "truncated": truncated, "format": read.format, "source": source });
        if let Some(to) = &parse.to {
            let path = self.path(Some(to))?;
            output["path"] = json!(path);
            self.put(path, read.text.into(), false, &output).await?;
        }
        Ok(output)
    }

    async fn search(&self, search: &step::Search) -> Result<Value> {
        let path = Some(
            search
                .path
                .as_ref()
                .map_or(Ok(self.workflow.directory.clone()), |path| {
                    self.path(Some(path))
                })?,
        );
        let ask = ask!(SearchPassages {
            query: search.query.text(self.scope)?,
            path,
            limit: search.limit
        });
        if self.context.has_mounts() {
            self.crosses(ask.path.as_deref().unwrap_or("/")).await?;
            // The router stops the search of a step at borders. A test has no execution to name.
            let files = self.files.acting_for(Some(SESSION.into()), None);
            return Ok(json!(self.context.client(&files)?.call(ask).await?));
        }
        Ok(json!(self.knowledge()?.search(&self.files, ask).await?))
    }

    /// Stores a memory. The memory always gets a name, so that its path is known before the commit.
    async fn remember(&self, remember: &step::Remember) -> Result<Value> {
        use nexus_api::Remember;
        let name = self
            .maybe(remember.name.as_ref())?
            .unwrap_or(self.recorded()?.1.key[..12].to_owned());
        let user = self
            .context
            .people
            .user_behind(&self.files.context().principal);
        let mut asker = Requester {
            files: self.files.clone(),
            user,
        };
        let output =
            json!({ "path": Knowledge::place_of_memory(&asker, remember.scope, None, &name)? });
        asker.files = self.finishing(&output)?;
        let ask = ask!(Remember {
            text: remember.text.text(self.scope)?,
            name: Some(name),
            scope: remember.scope,
            tags: self.texts(&remember.tags)?,
            source: self.maybe(remember.source.as_ref())?,
        });
        let place = output["path"].as_str().unwrap_or_default();
        if self.crosses(place).await? {
            self.across(&|| AnyRequest::new(ask.clone())).await?;
            return Ok(output);
        }
        Ok(json!({ "path": self.knowledge()?.remember(&asker, ask).await?.memory.path }))
    }

    async fn http(&self, http: &step::Http, timeout: Duration) -> Result<Value> {
        let mut headers = self.pairs(&http.headers)?;
        let mut unless_given = |name: &str, value: &str| {
            if !headers
                .iter()
                .any(|(given, _)| given.eq_ignore_ascii_case(name))
            {
                headers.push((name.to_owned(), value.to_owned()));
            }
        };
        unless_given("idempotency-key", &self.recorded()?.1.key);
        let body = match &http.json {
            Some(data) => {
                unless_given("content-type", "application/json");
                Some(encode(&self.scope.fill(&data.0)?))
            }
            None => self.maybe(http.body.as_ref())?.map(Into::into),
        };
        let request = HttpRequest {
            method: http
                .method
                .as_deref()
                .unwrap_or(if body.is_some() { "POST" } else { "GET" })
                .to_uppercase(),
            url: http.url.address(self.scope)?,
            headers,
            body: body.unwrap_or_default(),
            timeout,
            answer_bytes_max: 2 * TEXT_BYTES_MAX,
        };
        let answer = self.send(request).await?;
        let (body, is_cut) = self.cut(&String::from_utf8_lossy(&answer.body), TEXT_BYTES_MAX);
        let json = body
            .parse()
            .ok()
            .filter(|json: &Value| check_depth(&json!([json])).is_ok());
        Ok(
            json!({ "status": answer.status, "body": body, "json": json, "truncated": is_cut || answer.truncated }),
        )
    }

    /// Sends an HTTP request. Any status other than 2xx is an error.
    pub(super) async fn send(&self, request: HttpRequest) -> Result<HttpAnswer> {
        let answer = self.context.means.http.send(request).await?;
        if answer.is_success() {
            return Ok(answer);
        }
        let (said, _) = self.cut(&String::from_utf8_lossy(&answer.body), QUOTED_BYTES_MAX);
        Err(Error::unavailable(format!(
            "the server responded with HTTP status {}: {}",
            answer.status,
            said.trim()
        )))
    }

    async fn ask_model(&self, ask: &step::Model, timeout: Duration) -> Result<Value> {
        let (instructions, input) = (
            ask.instructions.text(self.scope)?,
            ask.input.text(self.scope)?,
        );
        let asking = model(self.context)?.answer_within(&instructions, &input, timeout);
        let (text, is_cut) = self.cut(&asking.await?, TEXT_BYTES_MAX);
        if is_cut {
            return Err(Error::limit(
                "the model's reply is longer than the 128 KiB that a step can return; split the input",
            ));
        }
        // Released workflows read `truncated`.
        Ok(json!({ "text": text, "truncated": false }))
    }
}
