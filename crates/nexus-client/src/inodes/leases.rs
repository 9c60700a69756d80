//! Directory leases, under which a client may cache names, attributes and small contents.

use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_proto::v1;

use super::{Inodes, LeasedDirectory, NewInode, Opened, Recall, entry, opened};
use crate::call::received;
use crate::error::{from_status, from_status_of_change};

#[compile_once]
impl Inodes {
    /// Returns a whole directory, which may be cached for five seconds from the time of the call,
    /// or `None` if the node grants no lease on it. The client must send the same request id with
    /// all its calls, and keep [waiting for recalls](Self::await_recall) during that time.
    ///
    /// # Errors
    ///
    /// Returns `Unsupported` if the node is too old, and the errors of [`lookup`](Self::lookup).
    pub async fn lease_directory(&self, ino: u64) -> Result<Option<LeasedDirectory>> {
        let leased = ask!(self.lease_directory, v1::LeaseDirectoryRequest { ino })?;
        leased_directory(leased)
    }

    /// Creates a directory like [`make`](Self::make), and requests a lease on it like
    /// [`lease_directory`](Self::lease_directory). A node of an earlier release grants none.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`make`](Self::make).
    pub async fn make_and_lease(
        &self,
        parent: u64,
        name: &str,
        new: NewInode,
    ) -> Result<(Opened, Option<LeasedDirectory>)> {
        let request = v1::MakeRequest {
            lease: true,
            ..self.make_request(parent, name, &new)
        };
        let mut made = change!(self.make, request)?;
        let leased = leased_directory(made.leased.take().unwrap_or_default())?;
        Ok((self.noting_made(made)?, leased))
    }

    /// Opens up to [`OPEN_AHEAD_MAX`](crate::OPEN_AHEAD_MAX) files for reading, and returns their
    /// whole contents. The node leaves out each file that cannot be opened or has 64 KiB or more,
    /// and all files if hooks see reads.
    ///
    /// # Errors
    ///
    /// Returns `Unsupported` if the node is too old, and `LimitExceeded` for too many files.
    pub async fn open_ahead(&self, inos: Vec<u64>) -> Result<Vec<Opened>> {
        let answer = ask!(self.open_ahead, v1::OpenAheadRequest { inos })?;
        answer.files.into_iter().map(opened).collect()
    }

    /// Confirms the recalls up to a sequence number, which is 0 at first, and waits up to five
    /// seconds for the next. Other clients wait up to a second for each confirmation, so a
    /// cache is exact for a second from the start of the last call that was answered.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` with the fact `leases` if all leases of this client have ended. After any
    /// error, nothing may be cached any longer.
    pub async fn await_recall(&self, confirmed: u64) -> Result<Recall> {
        let request = v1::AwaitRecallRequest {
            confirmed,
            release: false,
        };
        let recall = ask!(self.await_recall, request)?;
        Ok(Recall {
            sequence: recall.sequence,
            inos: recall.inos,
            everything: recall.everything,
        })
    }

    /// Ends the directory leases of a client that has dropped its cache. Otherwise another client's
    /// next change may wait a second for it.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if the node cannot be reached.
    pub async fn release_directory_leases(&self) -> Result<()> {
        let request = v1::AwaitRecallRequest {
            confirmed: 0,
            release: true,
        };
        ask!(self.await_recall, request).map(drop)
    }
}

pub(super) fn leased_directory(leased: v1::LeasedDirectory) -> Result<Option<LeasedDirectory>> {
    let Some(stat) = leased.stat else {
        return Ok(None);
    };
    let entries = leased.entries.into_iter().map(entry);
    Ok(Some(LeasedDirectory {
        stat: received(stat)?,
        parent: leased.parent,
        entries: entries.collect::<Result<_>>()?,
    }))
}
