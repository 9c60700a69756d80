//! The operations that all doors offer alike: a request, and what it answers.
//!
//! `nexus-api` says what each is called and where it is found; here stands who does it. REST and gRPC
//! serve the same table, and know an operation by the bytes that go in and come out.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use nexus_api::{Changed, Operation, Row, Streamed};
use nexus_fs::Session;
use nexus_kernel::{Error, Result, Revision};
use nexus_proto::Wire;
use nexus_service_api::Context;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::app::Shared;
use crate::once::Once;
use crate::wrong_json::in_words;

mod automation;
mod backups;
mod care;
mod catalog;
mod changes;
mod erase;
mod feed;
mod files;
mod history;
mod jobs;
mod keys;
mod knowledge;
mod locks;
mod metadata;
mod people;
mod records;
pub(crate) mod schemas;
mod sharing;
mod snapshots;
mod stores;
mod undo;
mod workspaces;
mod zones;

pub(crate) use catalog::Catalog;
pub(crate) use changes::write_options;

/// Who asks, and what there is to do it with.
pub(crate) struct Call {
    pub(crate) context: Context,
    /// The files as the caller sees them.
    pub(crate) files: Session,
    pub(crate) shared: Shared,
}

impl Call {
    pub(crate) fn new(context: Context, shared: Shared) -> Self {
        Self {
            files: shared.files(context.clone()),
            context,
            shared,
        }
    }

    async fn check_changeable(&self, path: &str) -> Result<()> {
        self.shared.check_changeable(&self.files, path).await
    }

    /// With the request's idempotency key, if the operation takes one.
    pub(crate) fn once(self, row: &Row, once: Option<Once>, asked: &[u8]) -> Self {
        let once = once.filter(|_| row.is_recognised_again());
        let files = Once::apply(once.map(|once| once.asking(asked)), self.files);
        Self { files, ..self }
    }
}

/// What the bytes of a request and its answer are.
#[derive(Clone, Copy)]
pub(crate) enum Form {
    Json,
    /// A message of gRPC.
    Message,
}

/// An operation as a door sees it.
pub(crate) struct Served {
    pub(crate) row: Row,
    /// Answers at once.
    pub(crate) whole: Option<Run<Answer>>,
    /// Answers one after the other.
    pub(crate) items: Option<Run<Items>>,
    /// What it takes, and what it answers; none if it is not offered in JSON.
    pub(crate) schemas: Option<Schemas>,
}

pub(crate) type Run<A> =
    Box<dyn Fn(Call, Form, Bytes) -> BoxFuture<'static, Result<A>> + Send + Sync>;
pub(crate) type Items = BoxStream<'static, Result<Bytes>>;
pub(crate) type Schemas = fn(&mut SchemaGenerator, &mut SchemaGenerator) -> (Schema, Schema);

/// The bytes of an answer.
pub(crate) struct Answer {
    pub(crate) bytes: Bytes,
    /// The commit, of a change.
    pub(crate) revision: Option<Revision>,
}

/// All of them.
pub(crate) static TABLE: LazyLock<Vec<Arc<Served>>> = LazyLock::new(|| {
    let mut table = Table(Vec::new());
    files::serve(&mut table);
    automation::serve(&mut table);
    changes::serve(&mut table);
    metadata::serve(&mut table);
    history::serve(&mut table);
    undo::serve(&mut table);
    locks::serve(&mut table);
    snapshots::serve(&mut table);
    workspaces::serve(&mut table);
    stores::serve(&mut table);
    records::serve(&mut table);
    sharing::serve(&mut table);
    feed::serve(&mut table);
    keys::serve(&mut table);
    care::serve(&mut table);
    erase::serve(&mut table);
    jobs::serve(&mut table);
    people::serve(&mut table);
    zones::serve(&mut table);
    backups::serve(&mut table);
    knowledge::serve(&mut table);
    table.0.into_iter().map(Arc::new).collect()
});

struct Table(Vec<Served>);

impl Table {
    /// Offers an operation, which `run` does.
    fn serve<O, F>(&mut self, run: fn(Call, O) -> F)
    where
        O: Operation + Wire + DeserializeOwned + JsonSchema,
        O::Answer: Wire + Serialize + JsonSchema,
        F: Future<Output = Result<O::Answer>> + Send + 'static,
    {
        self.serve_telling(run, |_| None);
    }

    /// Offers a change.
    fn change<O, F>(&mut self, run: fn(Call, O) -> F)
    where
        O: Operation<Answer = Changed> + Wire + DeserializeOwned + JsonSchema,
        F: Future<Output = Result<Changed>> + Send + 'static,
    {
        self.serve_telling(run, |changed| Some(changed.revision));
    }

    fn serve_telling<O, F>(
        &mut self,
        run: fn(Call, O) -> F,
        revision: fn(&O::Answer) -> Option<Revision>,
    ) where
        O: Operation + Wire + DeserializeOwned + JsonSchema,
        O::Answer: Wire + Serialize + JsonSchema,
        F: Future<Output = Result<O::Answer>> + Send + 'static,
    {
        let whole = move |call, form, asked| {
            async move {
                let answer = run(call, asked_in(form, asked)?).boxed().await?;
                Ok(Answer {
                    revision: revision(&answer),
                    bytes: answered_in(form, answer),
                })
            }
            .boxed()
        };
        self.0.push(Served {
            row: O::ROW,
            whole: Some(Box::new(whole)),
            items: None,
            schemas: Some(schemas_of::<O, O::Answer>),
        });
    }

    /// Offers an operation to gRPC only.
    fn serve_message<O, F>(&mut self, run: fn(Call, O) -> F)
    where
        O: Operation + Wire,
        O::Answer: Wire,
        F: Future<Output = Result<O::Answer>> + Send + 'static,
    {
        let whole = move |call, _, asked| {
            async move {
                let answer = run(call, O::decode(asked)?).boxed().await?;
                Ok(Answer {
                    revision: None,
                    bytes: answer.encode(),
                })
            }
            .boxed()
        };
        self.0.push(Served {
            row: O::ROW,
            whole: Some(Box::new(whole)),
            items: None,
            schemas: None,
        });
    }

    /// Offers an operation in JSON only.
    fn serve_json<O, F>(&mut self, run: fn(Call, O) -> F)
    where
        O: Operation + DeserializeOwned + JsonSchema,
        O::Answer: Serialize + JsonSchema,
        F: Future<Output = Result<O::Answer>> + Send + 'static,
    {
        let whole = move |call, _, asked: Bytes| {
            async move {
                let answer = run(call, from_json(&asked)?).boxed().await?;
                Ok(Answer {
                    revision: None,
                    bytes: to_json(&answer),
                })
            }
            .boxed()
        };
        self.0.push(Served {
            row: O::ROW,
            whole: Some(Box::new(whole)),
            items: None,
            schemas: Some(schemas_of::<O, O::Answer>),
        });
    }

    /// Offers an operation that answers bit by bit; beside the one at the same address, if there is
    /// one.
    fn stream<O, F>(&mut self, run: fn(Call, O) -> F)
    where
        O: Streamed + Wire + DeserializeOwned + JsonSchema,
        O::Item: Wire + Serialize + JsonSchema,
        F: Future<Output = Result<BoxStream<'static, Result<O::Item>>>> + Send + 'static,
    {
        let items = move |call, form, asked| {
            async move {
                let items = run(call, asked_in(form, asked)?).boxed().await?;
                let encoded = move |item: Result<O::Item>| item.map(|item| answered_in(form, item));
                Ok(items.map(encoded).boxed())
            }
            .boxed()
        };
        let mut others = self.0.iter_mut();
        if let Some(served) = others.find(|served| served.row.name == O::ROW.name) {
            served.items = Some(Box::new(items));
            return;
        }
        self.0.push(Served {
            row: O::ROW,
            whole: None,
            items: Some(Box::new(items)),
            schemas: Some(schemas_of::<O, O::Item>),
        });
    }
}

fn schemas_of<O: JsonSchema, A: JsonSchema>(
    asked: &mut SchemaGenerator,
    answered: &mut SchemaGenerator,
) -> (Schema, Schema) {
    (asked.subschema_for::<O>(), answered.subschema_for::<A>())
}

fn asked_in<O: Wire + DeserializeOwned>(form: Form, asked: Bytes) -> Result<O> {
    match form {
        Form::Json => from_json(&asked),
        Form::Message => O::decode(asked),
    }
}

fn from_json<O: DeserializeOwned>(asked: &[u8]) -> Result<O> {
    serde_json::from_slice(asked).map_err(|error| wrong(in_words(&error)))
}

/// A request that cannot be read.
pub(crate) fn wrong(problem: String) -> Error {
    Error::invalid(WRONG_JSON).with("problem", problem)
}

pub(crate) const WRONG_JSON: &str = "the request is not the JSON that this takes";

fn answered_in<A: Wire + Serialize>(form: Form, answer: A) -> Bytes {
    match form {
        Form::Json => to_json(&answer),
        Form::Message => answer.encode(),
    }
}

fn to_json(answer: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(answer);
    json.expect("an answer is plain data").into()
}
