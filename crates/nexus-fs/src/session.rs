//! A zone as one caller sees it.

use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Kind, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Action, Context, Fence};
use nexus_tree::journal::Note;
use nexus_tree::receipts::Receipt;

use crate::caller::Caller;
use crate::shared::Shared;
use crate::types::{At, Ino};
use crate::view::View;

/// What people call a day ago. It may be the name of a snapshot.
const YESTERDAY: &str = "yesterday";
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// A zone as one caller sees it: every operation of the filesystem is a method of it, and
/// asks the zone's authorizer before it does anything. Cheap to make and to clone.
#[derive(Clone, nexus_macros::SendSync)]
pub struct Session {
    pub(crate) caller: Caller,
    pub(crate) zone: Arc<Shared>,
    pub(crate) receipt: Option<Arc<Receipt>>,
    pub(crate) note: Option<Arc<Note>>,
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
        }
    }

    /// Who this session acts for.
    #[must_use]
    pub fn context(&self) -> &Context {
        &self.caller.context
    }

    /// The same caller in another run of an agent and by another program, where they are named.
    #[must_use]
    pub fn acting_for(&self, run: Option<Arc<str>>, program: Option<Arc<str>>) -> Self {
        let mut session = self.clone();
        let context = &mut session.caller.context;
        context.session = run.or_else(|| context.session.take());
        context.program = program.or_else(|| context.program.take());
        session
    }

    /// The same caller, whose changes are committed only while these leases are held, too.
    #[must_use]
    pub fn standing_on(&self, fences: Vec<Fence>) -> Self {
        let mut session = self.clone();
        session.caller.context.fences.extend(fences);
        session
    }

    /// The same caller, for work on paths that others control. It follows a symbolic link only to a file in the same directory
    /// with the same owner and roles; any other link on a path is `PermissionDenied`.
    #[must_use]
    pub fn distrusting_links(&self) -> Self {
        let mut session = self.clone();
        session.caller.distrusts_links = true;
        session
    }

    /// The time that a change made now gets.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        self.zone.now()
    }

    /// The newest revision of the zone.
    ///
    /// # Errors
    ///
    /// `Unauthenticated`; whatever the metastore answers.
    pub async fn revision(&self) -> Result<Revision> {
        self.caller
            .permit(Action::Stat, "/", &[Ino::ROOT.0])
            .await?;
        self.zone.revision().await
    }

    /// Refuses who may not administer the zone.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`.
    pub async fn check_administers(&self) -> Result<()> {
        self.caller.administer().await
    }

    /// Refuses who may not do that at a path, whether or not something is there.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`; `NotFound` for what is hidden from the caller.
    pub async fn check_may(&self, action: Action, path: &str) -> Result<()> {
        let view = self.view(At::Latest).await?;
        let place = crate::resolve::resolve(&view, path, true).await?;
        self.caller.permit_at(action, &place).await
    }

    /// Whether the caller may read what was at a path at that time, or just before it. As in history, today's roles on the
    /// directories of then decide. Once that history is collected, the path must be there and readable now.
    ///
    /// # Errors
    ///
    /// `Unauthenticated`; whatever the stores answer.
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
            let place = crate::resolve::resolve(&view, path, false).await?;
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

    /// For a caller who has copied files from one directory to another by reading and writing them: the warnings that
    /// [`copy`](Self::copy) gives if more people can read them now. Subdirectories are not looked at.
    ///
    /// # Errors
    ///
    /// As a stat of either.
    pub async fn warnings_of_copy(&self, from: &str, to: &str) -> Result<Vec<String>> {
        let view = self.view(At::Latest).await?;
        let from = crate::resolve::resolve(&view, from, true).await?;
        self.caller.permit_at(Action::Stat, &from).await?;
        let to = crate::resolve::resolve(&view, to, true).await?;
        self.caller.permit_at(Action::Stat, &to).await?;
        let [from, to] = [&from, &to].map(|place| nexus_service_api::Target {
            path: &place.path,
            inodes: &place.chain,
        });
        let authorizer = &self.caller.tree.authorizer;
        Ok(authorizer.warn_of_new_readers(from, to, false).await)
    }

    /// Makes everything written so far durable, `Relaxed` writes too; answers the newest
    /// revision that is.
    ///
    /// # Errors
    ///
    /// `Unauthenticated`; whatever the stores answer.
    pub async fn sync(&self) -> Result<Revision> {
        self.caller
            .permit(Action::Stat, "/", &[Ino::ROOT.0])
            .await?;
        // What commits refer to comes first: that is the flush barrier's part.
        self.zone.metastore.sync().await
    }

    /// The state that `at` names, which a snapshot that the caller may not know of does not.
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

    /// The revision that a point names.
    pub(crate) async fn point(&self, at: &At) -> Result<Revision> {
        match self.view(at.clone()).await?.at {
            Some(revision) => Ok(revision),
            None => self.zone.revision().await,
        }
    }
}
