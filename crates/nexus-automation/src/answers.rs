//! Answers the questions that automation asks about a path of this zone.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use nexus_api::path::{below, parent};
use nexus_api::quoting::literal_glob;
use nexus_fs::{At, FeedQuery, Session};
use nexus_kernel::{Kind, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Action;
use serde_json::{Value, json};

use crate::context::{ZoneContext, read_entry};
use crate::tree::{Point, Question};
use crate::{plugins, workflows, yaml};

#[compile_once]
impl ZoneContext {
    pub(crate) async fn answer(
        &self,
        files: &Session,
        path: &str,
        at: At,
        question: Question,
    ) -> Result<Value> {
        let yes = Value::Bool(true);
        Ok(match question {
            Question::Exists => files.stat(path, at).await.map(|_| yes)?,
            Question::MayRead => files.check_may(Action::Read, path).await.map(|()| yes)?,
            Question::MayWrite => files.check_may(Action::Write, path).await.map(|()| yes)?,
            Question::MayReadPast => files.may_read_past(path, at).await?.into(),
            Question::Restricts if path == "/" => files.is_restricted(path).await?.into(),
            Question::Restricts => files.is_restricted_within(path, parent(path)).await?.into(),
            Question::IsBeingWritten => files
                .distrusting_links()
                .is_being_written(path)
                .await?
                .into(),
            Question::Fingerprint => json!(files.fingerprint(path).await?),
            Question::Read(wanted) => STANDARD
                .encode(plugins::read_here(files, path, wanted).await?)
                .into(),
            Question::Text => json!(yaml::text_of(files, path).await?),
            Question::Workflows => workflows::files_in(files, path).await?.into(),
            Question::Revision => files.revision().await?.0.into(),
            Question::Start(time) => start(self, time).await?.into(),
            Question::HasSubzones => self.zone.mount_points().has_subzones().into(),
            Question::Points(time) => json!(self.points_at(files, path, time).await?),
            Question::Cause(author) => json!(workflows::trace(self, author).await?),
            Question::Wake { follower, after } => {
                let reached = self.promise_to_wake(files, path, follower, after).await?;
                json!(reached.map(|revision| (&self.name, revision)))
            }
        })
    }

    async fn points_at(&self, files: &Session, path: &str, time: i64) -> Result<Vec<Point>> {
        let at = At::Time(Timestamp(time.min(self.now())));
        let (top, points) = files.mounts_below(path, at).await?;
        let points = points.iter().map(|it| Point {
            ino: it.ino.0,
            path: below(&it.path, &top).unwrap_or_default().to_owned(),
            is_subzone: self.zone.mount_points().is_subzone(it.ino.0),
        });
        Ok(points.collect())
    }

    /// A zone with mounts declines, because the caller may come to see them without any change in it.
    async fn promise_to_wake(
        &self,
        files: &Session,
        path: &str,
        follower: String,
        after: u64,
    ) -> Result<Option<u64>> {
        let Some(waking) = self.means.waking.get().filter(|_| !self.has_mounts()) else {
            return Ok(None);
        };
        let query = FeedQuery {
            patterns: Vec::from_iter((path != "/").then(|| literal_glob(path))),
            start: Revision(after).into(),
            ..FeedQuery::default()
        };
        let mut feed = files.feed(query).await?;
        let promised_at = waking.promise(follower).await?;
        let is_quiet = feed.next_within(Duration::ZERO).await?.is_none();
        let reached = feed.position().whole_until();
        Ok((is_quiet && reached >= promised_at).then_some(reached.0))
    }
}

async fn start(context: &ZoneContext, time: Option<i64>) -> Result<u64> {
    let system = context.system();
    let copied: Option<u64> = read_entry(&context.zone.journal(), "split/copied").await?;
    let Some(time) = time else {
        return Ok(copied.unwrap_or(system.revision().await?.0));
    };
    let at = At::Time(Timestamp(time.min(context.now())));
    let then = match system.revision_at(&at).await {
        // The zone is younger, or its feed will report the gap.
        Err(why) if why.kind() == Kind::NotFound => 0,
        then => then?.0,
    };
    Ok(then.max(copied.unwrap_or(0)))
}
