//! Client methods that list and roll back file versions, and read the operation log.

use futures::stream::BoxStream;
use nexus_api::{Changed, ListVersions, LogPage, ReadLog, Record, Rollback, Version, ask};
use nexus_kernel::{Durability, Result};
use nexus_macros::compile_once;

use crate::connection::Client;
use crate::options::LogQuery;
use crate::paging::{all_pages, page_size};

#[compile_once]
impl Client {
    /// Lists the versions of a file, newest first. Returns at most `limit` versions (0 selects the
    /// node's default), and only those older than `before` if it is given.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the path does not exist.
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

    /// Restores an earlier version of a file as its newest version.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the file or the version does not exist.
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

    /// Returns one page of the operation log.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` for an unknown cursor.
    pub async fn log(&self, query: LogQuery) -> Result<LogPage> {
        self.call(log_request(query)).await
    }

    /// Streams the operation log, fetching pages as they are consumed.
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
