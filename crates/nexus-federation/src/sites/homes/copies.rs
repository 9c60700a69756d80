//! Keeps copies of the home's tasks at every other site, so that none is lost with the home.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use nexus_api::{ROOT_ZONE, ReplicationLevel};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::HomeCall;
use super::operations::ToHome;
use crate::site::Site;
use crate::sites::mechanisms::{Progress, SiteId};
use crate::sites::messages::{CONTROL, Control, Payload, to_json};
use crate::sites::roster::Roster;
use crate::transport::calls::Call;

/// This many of the largest tasks fit in a message.
const PAGE: usize = 64;
/// The pause between rounds is at least this long, and this many times as long as a round.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_FACTOR: u32 = 10;

/// A request to the home. Different versions exchange it, so it must keep its form.
#[derive(Serialize, Deserialize)]
pub(super) enum CopyCall {
    /// Returns the [`Page`] of open tasks at a cursor.
    List(Payload),
    /// Returns copies of some tasks of a queue.
    Read(String, Vec<String>),
    /// Returns those of the ids that name no open task.
    NotOpen(String, Vec<String>),
    /// Hands over the copies from an earlier home.
    Keep(String, Payload),
}

/// A queue, ids of its tasks, and the next cursor.
type Page = Option<(String, Vec<String>, Payload)>;

impl Roster {
    /// Compares this site's copies with the tasks of `site` again and again, while that is the home.
    #[compile_once]
    pub(in crate::sites) async fn keep_copying_tasks(&self, site: SiteId) {
        let mut pause = PAUSE_MIN;
        loop {
            sleep(pause).await;
            let began = Instant::now();
            let is_due = self.group().is_ok_and(|group| {
                !group.is_voting
                    && self.check_settled(&group).is_ok()
                    && group.home() == Some(site)
                    && self.problem_of(&group, site).is_none()
            });
            pause = PAUSE_MIN;
            if is_due {
                match self.ask_zone::<()>(HomeCall::CopyTasks(site)).await {
                    Ok(()) => pause = pause.max(began.elapsed() * PAUSE_FACTOR),
                    Err(error) => {
                        tracing::debug!(%error, zone = self.zone, "cannot copy the home's tasks yet");
                    }
                }
            }
        }
    }

    #[compile_once]
    pub(in crate::sites) async fn copy_tasks_now(&self, home: SiteId) -> Result<()> {
        let group = self.group()?;
        self.check_settled(&group)?;
        if group.is_voting || group.home() != Some(home) {
            return Err(self.is_busy());
        }
        self.ask_zone(HomeCall::CopyTasks(home)).await
    }

    /// Serves [`HomeCall::AwaitCopies`].
    #[compile_once]
    pub(super) async fn have_tasks_copied(&self, sites: u32, wait_ms: u64) -> Result<bool> {
        let Some(group) = self.group().ok().filter(|it| it.is_home()) else {
            return Ok(false);
        };
        let mut asking = FuturesUnordered::new();
        for site in group.others() {
            asking.push(self.until_copied_by(site));
        }
        let enough = async {
            for _ in 0..sites {
                asking.next().await;
            }
        };
        match timeout(Duration::from_millis(wait_ms).max(PAUSE_MIN), enough).await {
            Ok(()) => Ok(true),
            Err(_) => Err(Error::unavailable(
                "the zone's unfinished tasks have not reached enough sites yet; wait again, or see \
                 `nexus zones status`",
            )),
        }
    }

    #[compile_once]
    async fn until_copied_by(&self, site: SiteId) {
        loop {
            match self.send(site, CONTROL, to_json(&Control::CopyTasks)).await {
                // A version that cannot read the message keeps no tasks.
                Err(error) if error.kind() != Kind::InvalidArgument => sleep(PAUSE_MIN).await,
                _ => return,
            }
        }
    }
}

/// One queue, such as one whose directory has not arrived yet, must not hold back the others.
fn carry_on(done: Result<()>) -> Result<()> {
    match done {
        Err(error) if error.kind() != Kind::Unavailable => {
            tracing::debug!(%error, "cannot copy the tasks of a queue yet");
            Ok(())
        }
        done => done,
    }
}

#[nexus_macros::declare_send]
impl Site {
    pub(super) async fn answer_copy_call(&self, call: CopyCall) -> Result<Bytes> {
        let files = self.state.files(&Context::system());
        Ok(match call {
            CopyCall::List(cursor) => {
                let page = files.open_tasks(cursor.0, PAGE).await?;
                to_json(&page.map(|(queue, ids, next)| (queue, ids, Payload(next))))
            }
            CopyCall::Read(queue, ids) => {
                to_json(&Payload(files.copy_tasks(&queue, &ids, None).await?))
            }
            CopyCall::NotOpen(queue, ids) => to_json(&files.tasks_not_open(&queue, ids).await?),
            CopyCall::Keep(queue, copies) => {
                files.keep_task_copies(&queue, copies.0, None).await?;
                to_json(&())
            }
        })
    }

    /// At the home, waits until the open tasks have reached `level` too. `reached` is the progress of
    /// the files, and the result that of both.
    pub(in crate::sites) async fn await_task_copies(
        &self,
        mut reached: Progress,
        level: ReplicationLevel,
        wait_ms: u64,
    ) -> Result<Progress> {
        let sites = match level {
            ReplicationLevel::All => reached.copies.saturating_sub(1),
            ReplicationLevel::Quorum => reached.copies / 2,
            _ => 0,
        };
        let files = self.state.files(&Context::system());
        if files.open_tasks(Bytes::new(), 1).await?.is_some() {
            let zone = self.state.name.clone();
            let call = Call::Home(HomeCall::AwaitCopies {
                zone,
                sites,
                wait_ms,
            });
            if self.call::<bool>(ROOT_ZONE, call).await? {
                reached.reached = reached.reached.min(sites + 1);
            }
        }
        Ok(reached)
    }

    /// Makes this site's copies match the open tasks of the home.
    pub(super) async fn copy_tasks_of(&self, home: SiteId) -> Result<()> {
        let (files, mut cursor) = (self.state.files(&Context::system()), Bytes::new());
        while let Some((queue, ids, next)) = files.open_tasks(cursor, PAGE).await? {
            carry_on(self.settle_copies(home, &queue, ids).await)?;
            cursor = next;
        }
        let mut cursor = Payload(Bytes::new());
        loop {
            let list = ToHome::Copies(CopyCall::List(cursor));
            let Some((queue, ids, next)) = self.ask_home::<Page>(home, list).await? else {
                return Ok(());
            };
            carry_on(match files.tasks_not_open(&queue, ids).await {
                Ok(lacking) => self.fetch_copies(home, &queue, &lacking).await,
                Err(error) => Err(error),
            })?;
            cursor = next;
        }
    }

    /// Gives the home the copies from earlier homes, and deletes those of tasks that it has ended.
    async fn settle_copies(&self, home: SiteId, queue: &str, ids: Vec<String>) -> Result<()> {
        let files = self.state.files(&Context::system());
        let earlier = files.copy_tasks(queue, &ids, Some(home)).await?;
        if !earlier.is_empty() {
            let keep = CopyCall::Keep(queue.to_owned(), Payload(earlier.clone()));
            self.ask_home::<()>(home, ToHome::Copies(keep)).await?;
            files.keep_task_copies(queue, earlier, Some(home)).await?;
        }
        let ask = ToHome::Copies(CopyCall::NotOpen(queue.to_owned(), ids));
        let ended: Vec<String> = self.ask_home(home, ask).await?;
        files.drop_task_copies(queue, &ended).await
    }

    pub(super) async fn fetch_copies(
        &self,
        home: SiteId,
        queue: &str,
        ids: &[String],
    ) -> Result<()> {
        let files = self.state.files(&Context::system());
        for some in ids.chunks(PAGE) {
            let read = ToHome::Copies(CopyCall::Read(queue.to_owned(), some.to_vec()));
            let copies: Payload = self.ask_home(home, read).await?;
            files.keep_task_copies(queue, copies.0, Some(home)).await?;
        }
        Ok(())
    }
}
