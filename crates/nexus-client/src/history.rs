//! What was before, and what happens.

use futures::stream::BoxStream;
use nexus_api::{Changed, ListVersions, LogPage, ReadLog, Record, Rollback, Version, ask};
use nexus_kernel::{Durability, Result};
use nexus_macros::compile_once;

use crate::connection::Client;
use crate::options::LogQuery;
use crate::reads::{Page, page_size, pages};

#[compile_once]
impl Client {
    /// The contents a file has had, newest first: at most `limit`, or the node's default if 0,
    /// of the versions before `before`.
    ///
    /// # Errors
    ///
    /// `NotFound` if nothing is there.
    pub async fn versions(
        &self,
        path: &str,
        limit: u32,
        before: Option<u64>,
    ) -> Result<Vec<Version>> {
        let ask = ask!(ListVersions {
            path: path.to_owned(),
            limit: page_size(limit),
            before,
        });
        self.call(ask).await
    }

    /// Makes an earlier content the newest version.
    ///
    /// # Errors
    ///
    /// `NotFound` if the file or the version is missing.
    pub async fn rollback(
        &self,
        path: &str,
        version: u64,
        durability: Durability,
    ) -> Result<Changed> {
        let ask = ask!(Rollback {
            path: path.to_owned(),
            version,
            durability,
        });
        self.call(ask).await
    }

    /// One page of the zone's commits.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for an unknown cursor.
    pub async fn log(&self, query: LogQuery) -> Result<LogPage> {
        let ask = ask!(ReadLog {
            path_prefix: query.path_prefix,
            actor: query.actor,
            kinds: query.kinds,
            on_behalf_of: query.on_behalf_of,
            key_id: query.key_id,
            program: query.program,
            session: query.session,
            request_id: query.request_id,
            operation: query.operation,
            since: query.since,
            until: query.until,
            newest_first: query.newest_first,
            limit: page_size(query.limit),
            cursor: query.cursor,
        });
        self.call(ask).await
    }

    /// The zone's commits, asked for page by page as they are consumed.
    #[must_use]
    pub fn log_all(&self, query: LogQuery) -> BoxStream<'static, Result<Record>> {
        let client = self.clone();
        pages(query.cursor.clone(), move |cursor| {
            let client = client.clone();
            let query = LogQuery {
                cursor,
                ..query.clone()
            };
            async move {
                let page = client.log(query).await?;
                Ok(Page::new(page.records, page.next))
            }
        })
    }
}
