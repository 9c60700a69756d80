//! The [`Session`] type, a caller's handle on a zone, with its general methods for identity,
//! permission checks and durability.

use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Kind, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Action, Context, Fence};
use nexus_tree::journal::Note;
use nexus_tree::receipts::Receipt;

use crate::caller::{Caller, ReadKind};
use crate::services::fingerprints::Fingerprints;
use crate::shared::Shared;
use crate::types::{At, Ino};
use crate::view::View;

/// A name that means 24 hours ago, unless a snapshot has this name.
const YESTERDAY: &str = "yesterday";
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// One caller's handle on a zone. Every filesystem operation is a method of `Session`, and checks
/// with the zone's authorizer before it does anything. It is cheap to create and to clone.
#[derive(Clone, nexus_macros::SendSync)]
pub struct Session {
    pub(crate) caller: Caller,
    pub(crate) zone: Arc<Shared>,
    pub(crate) receipt: Option<Arc<Receipt>>,
    pub(crate) note: Option<Arc<Note>>,
    pub(crate) expected: Option<Arc<Fingerprints>>,
    /// What hooks and the record of reads are told about a read by path.
    pub(crate) reads_as: ReadKind,
}

#[compile_once]
impl Session {
    pub(crate) fn new(zone: &Arc<Shared>, context: Context) -> Self {
        let tree = Arc::clone(&zone.tree);
        Self {
            caller: Caller {
                tree,
                context,
                distrusts_links: false,
            },
            zone: Arc::clone(zone),
            receipt: None,
            note: None,
            expected: None,
            reads_as: ReadKind::Read,
        }
    }

    /// Returns the caller's identity and request context.
    #[must_use]
    pub fn context(&self) -> &Context {
        &self.caller.context
    }

    /// Returns a `Session` for the same caller whose changes are logged under the session name
    /// `run` and under `program`. An argument of `None` keeps the current value.
    #[must_use]
    pub fn acting_for(&self, run: Option<Arc<str>>, program: Option<Arc<str>>) -> Self {
        let mut session = self.clone();
        let context = &mut session.caller.context;
        context.session = run.or_else(|| context.session.take());
        context.program = program.or_else(|| context.program.take());
        session
    }

    /// Returns a `Session` for the same caller whose changes commit only while these leases are
    /// held, in addition to any existing fences.
    #[must_use]
    pub fn standing_on(&self, fences: Vec<Fence>) -> Self {
        let mut session = self.clone();
        session.caller.context.fences.extend(fences);
        session
    }

    /// Returns a `Session` for the same caller that is safe on paths that others control. It
    /// follows a symbolic link only to a file in the same directory with the same owner and roles.
    /// Any other link on a path fails with `PermissionDenied`.
    #[must_use]
    pub fn distrusting_links(&self) -> Self {
        let mut session = self.clone();
        session.caller.distrusts_links = true;
        session
    }

    /// Returns a `Session` for the same caller whose reads count as those of a search.
    #[doc(hidden)]
    #[must_use]
    pub fn searching(&self) -> Self {
        Self {
            reads_as: ReadKind::Search,
            ..self.clone()
        }
    }

    /// Returns the timestamp that a change made now would get.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        self.zone.now()
    }

    /// Returns the newest revision of the zone.
    ///
    /// # Errors
    ///
    /// `Unauthenticated`, and any error from the metastore.
    pub async fn revision(&self) -> Result<Revision> {
        self.caller
            .permit(Action::Stat, "/", &[Ino::ROOT.0])
            .await?;
        self.zone.revision().await
    }

    /// Checks that the caller may administer the zone.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`.
    pub async fn check_administers(&self) -> Result<()> {
        self.caller.administer().await
    }

    /// Checks that the caller may perform `action` at a path, whether or not the path exists.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`, or `NotFound` if the path is hidden from the caller.
    pub async fn check_may(&self, action: Action, path: &str) -> Result<()> {
        let view = self.view(At::Latest).await?;
        let place = self.caller.resolve(&view, path, true).await?;
        self.caller.permit_at(action, &place).await
    }

    /// Returns whether the caller may read what was at a path at the point `at`, or just before it.
    /// As for history, the current roles on the directories of that time decide. If retention has
    /// removed that history, the path must exist and be readable now.
    ///
    /// # Errors
    ///
    /// `Unauthenticated`, and any error from the stores.
    pub async fn may_read_past(&self, path: &str, at: At) -> Result<bool> {
        match Box::pin(self.check_may_read_past(path, at)).await {
            Err(error) if matches!(error.kind(), Kind::PermissionDenied | Kind::NotFound) => {
                Ok(false)
            }
            permitted => permitted.map(|()| true),
        }
    }

    async fn check_may_read_past(&self, path: &str, at: At) -> Result<()> {
        if !self.caller.follows_inodes() {
            return self.caller.permit(Action::Read, path, &[Ino::ROOT.0]).await;
        }
        let then = async {
            let view = self.view(at).await?;
            let place = self.caller.resolve(&view, path, false).await?;
            Ok::<_, nexus_kernel::Error>((view.at, place.found().map_or(0, |found| found.ino)))
        };
        match then.await {
            Ok((Some(when), ino)) => {
                let record = (path, ino);
                self.caller
                    .permit_on_record(Action::Read, record, when)
                    .await
            }
            Err(error) if matches!(error.kind(), Kind::Unavailable | Kind::Corrupt) => Err(error),
            _ => {
                self.lstat(path, At::Latest).await?;
                self.check_may(Action::Read, path).await
            }
        }
    }

    /// Returns the warnings that [`copy`](Self::copy) would give if more people can read `to` than
    /// `from`. It is meant for a caller that copies files by reading and writing them.
    /// Subdirectories are not examined.
    ///
    /// # Errors
    ///
    /// As [`stat`](Self::stat), for either path.
    pub async fn warnings_of_copy(&self, from: &str, to: &str) -> Result<Vec<String>> {
        let view = self.view(At::Latest).await?;
        let from = self.caller.resolve(&view, from, true).await?;
        self.caller.permit_at(Action::Stat, &from).await?;
        let to = self.caller.resolve(&view, to, true).await?;
        self.caller.permit_at(Action::Stat, &to).await?;
        let [from, to] = [&from, &to].map(|place| nexus_service_api::Target {
            path: &place.path,
            inodes: &place.chain,
        });
        let authorizer = &self.caller.tree.authorizer;
        Ok(authorizer.warn_of_new_readers(from, to, false).await)
    }

    /// Makes everything written so far durable, including `Relaxed` writes, and returns the newest
    /// durable revision.
    ///
    /// # Errors
    ///
    /// `Unauthenticated`, and any error from the stores.
    pub async fn sync(&self) -> Result<Revision> {
        self.caller
            .permit(Action::Stat, "/", &[Ino::ROOT.0])
            .await?;
        // The flush barrier syncs the blobs that commits refer to before the commits themselves.
        self.zone.metastore.sync().await
    }

    /// Returns a view of the state at `at`. A snapshot hidden from the caller is treated as
    /// missing.
    #[nexus_macros::declare_send]
    pub(crate) async fn view(&self, at: At) -> Result<View<'_>> {
        match at {
            At::Snapshot(name) => {
                let at = match self.seen_snapshot(&name).await {
                    Ok((record, _)) => At::Revision(record.revision()),
                    Err(error) if error.kind() == Kind::NotFound && &*name == YESTERDAY => {
                        At::Ago(DAY)
                    }
                    Err(error) => return Err(error),
                };
                self.zone.view(at).await
            }
            at => self.zone.view(at).await,
        }
    }

    /// Resolves a point in history to its revision.
    pub(crate) async fn point(&self, at: &At) -> Result<Revision> {
        match self.view(at.clone()).await?.at {
            Some(revision) => Ok(revision),
            None => self.zone.revision_to_read().await,
        }
    }
}
