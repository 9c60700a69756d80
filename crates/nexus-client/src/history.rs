//! What was before, and what happens.

use futures::stream::BoxStream;
use nexus_api::{Changed, ListVersions, LogPage, ReadLog, Record, Rollback, Version, ask};
use nexus_kernel::{Durability, Result};
use nexus_macros::compile_once;

use crate::connection::Client;
use crate::options::LogQuery;
use crate::paging::{all_pages, page_size};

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
        self.call(log_request(query)).await
    }

    /// The zone's commits, asked for page by page as they are consumed.
    #[must_use]
    pub fn log_all(&self, query: LogQuery) -> BoxStream<'static, Result<Record>> {
        all_pages!(self, log_request(query), records)
    }
}

fn log_request(query: LogQuery) -> ReadLog {
    ask!(ReadLog {
        limit: page_size(query.limit),
        ..query.{
            path_prefix, actor, kinds, on_behalf_of, key_id, program, session, request_id,
            operation, since, until, newest_first, cursor,
        }
    })
}
