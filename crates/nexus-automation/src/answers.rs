//! Answers the questions that automation asks about a path of this zone.

use nexus_fs::{At, Session};
use nexus_kernel::{Kind, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Action;
use serde_json::{Value, json};

use crate::context::{ZoneContext, read_entry};
use crate::tree::{Question, parent_of};
use crate::{workflows, yaml};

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
            Question::Restricts => files
                .is_restricted_within(path, parent_of(path))
                .await?
                .into(),
            Question::IsBeingWritten => files
                .distrusting_links()
                .is_being_written(path)
                .await?
                .into(),
            Question::Text => json!(yaml::text_of(files, path).await?),
            Question::Workflows => workflows::files_in(files, path).await?.into(),
            Question::Revision => files.revision().await?.0.into(),
            Question::Start(time) => start(self, time).await?.into(),
            Question::Cause(author) => json!(workflows::trace(self, author).await?),
        })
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
