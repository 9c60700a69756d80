//! One call on its way through its method.

use http::HeaderMap;
use nexus_fs::{At, Etag, Precondition, Session};
use nexus_kernel::Error;
use nexus_knowledge::{Asker, Knowledge};
use nexus_service_api::Context;
use serde::{Deserialize, Serialize};

use super::Reply;
use super::error::RpcError;
use crate::door::expected_etag;
use crate::shared::Shared;

/// What a method answers.
pub(super) type Outcome = Result<Reply, RpcError>;

/// The parameters of a method that has none.
#[derive(Deserialize)]
pub(super) struct NoParameters {}

/// Who calls, and what on.
pub(super) struct Call {
    pub(super) shared: Shared,
    pub(super) context: Context,
    pub(super) files: Session,
    pub(super) headers: HeaderMap,
}

impl Call {
    pub(super) fn new(shared: Shared, context: Context, headers: HeaderMap) -> Self {
        let files = shared.files(context.clone());
        Self {
            shared,
            context,
            files,
            headers,
        }
    }

    pub(super) fn knowledge(&self) -> Result<&Knowledge, Error> {
        self.shared.services.knowledge()
    }

    pub(super) fn asker(&self) -> Asker {
        self.shared.asker(&self.files)
    }

    /// Whether `name` is the caller, as `ada` or as `user:ada`.
    pub(super) fn is_caller(&self, name: &str) -> bool {
        let caller = &self.context.principal;
        name == caller.id || name == caller.actor()
    }

    /// What the parameters of a write ask of the file. `force` overrides the rest.
    pub(super) async fn precondition(
        &self,
        path: &str,
        if_match: Option<&str>,
        create_only: bool,
        force: bool,
    ) -> Result<Precondition, Error> {
        if force {
            return Ok(Precondition::None);
        }
        if create_only && if_match.is_some() {
            return Err(Error::invalid(
                "`if_match` and `if_none_match` contradict each other; send one",
            ));
        }
        Ok(match self.if_match(path, if_match).await? {
            Some(etag) => Precondition::Etag(etag),
            None if create_only => Precondition::Absent,
            None => Precondition::None,
        })
    }

    /// The etag that a call asks the file to have.
    ///
    /// One that no content can have is refused with the current one, which these clients show.
    pub(super) async fn if_match(
        &self,
        path: &str,
        etag: Option<&str>,
    ) -> Result<Option<Etag>, Error> {
        let Some(etag) = etag else { return Ok(None) };
        match expected_etag(etag) {
            Ok(etag) => Ok(Some(etag)),
            Err(_) => Err(self.stale(path, etag).await?),
        }
    }

    async fn stale(&self, path: &str, expected: &str) -> Result<Error, Error> {
        let stat = self.files.stat(path, At::Latest).await?;
        let error = Error::conflict("the file has another etag; read it again and redo the change")
            .with("path", path)
            .with("expected_etag", expected);
        Ok(match stat.etag {
            Some(current) => error.with("current_etag", current),
            None => error,
        })
    }

    /// Refuses an answer with more entries than can go into one.
    pub(super) fn check_entries(&self, count: usize) -> Result<(), Error> {
        let most = self.shared.app.limits.unpaged_entries_max;
        if count <= most {
            return Ok(());
        }
        Err(
            Error::limit("the answer has too many entries; ask for less at a time")
                .with("entries_max", most),
        )
    }

    /// Refuses an answer with more content than can go into one.
    pub(super) fn check_bytes(&self, bytes: usize) -> Result<(), Error> {
        let most = self.shared.app.limits.unpaged_bytes_max;
        if bytes <= most {
            return Ok(());
        }
        Err(Error::limit("the answer is too large; read less at a time").with("bytes_max", most))
    }
}

impl Reply {
    /// An answer.
    pub(super) fn of(value: &impl Serialize) -> Outcome {
        Ok(Self {
            json: serde_json::to_vec(value)?,
            etag: None,
            not_modified: false,
        })
    }

    /// The answer to who has the content already.
    pub(super) fn not_modified() -> Self {
        Self {
            json: Vec::new(),
            etag: None,
            not_modified: true,
        }
    }

    /// The same, with an etag.
    pub(super) fn with_etag(self, etag: Option<nexus_fs::Etag>) -> Self {
        Self { etag, ..self }
    }
}

/// These clients are told `null` or `false` of what is not there.
pub(super) fn if_found<T>(found: Result<T, Error>) -> Result<Option<T>, Error> {
    match found {
        Err(error) if error.kind() == nexus_kernel::Kind::NotFound => Ok(None),
        found => found.map(Some),
    }
}
