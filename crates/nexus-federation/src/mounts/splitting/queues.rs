//! Carries the members of work queues over to the zone that their directory becomes.

use nexus_api::{ListQueues, ShareQueue, ask};
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Context;

use crate::mounts::mapping::rebase;
use crate::mounts::names;
use crate::state::Federation;

/// Shares in `to` the queues at and below the directory `top` of `from`. They have no tasks.
#[compile_once]
pub(super) async fn copy(from: &Federation, top: &str, to: &Federation) -> Result<()> {
    let [old, new] = [from, to].map(|zone| zone.files(&Context::system()));
    let mut list = ask!(ListQueues {
        path_prefix: Some(top.to_owned())
    });
    loop {
        let page = old.list_queues(list.clone()).await?;
        for mut queue in page.queues {
            rebase(&mut queue.path, top, "/");
            for name in queue.submitters.iter_mut().chain(&mut queue.workers) {
                *name = names::of_actor(name, |id| names::abroad(&from.name, id));
            }
            let share = ask!(ShareQueue { queue: queue.path, ..queue.{submitters, workers} });
            new.share_queue(share).await?;
        }
        list.cursor = page.next;
        if list.cursor.is_none() {
            return Ok(());
        }
    }
}
