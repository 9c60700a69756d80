//! Lists the locks of a zone and of the zones that are mounted in it, one zone after another.

use nexus_api::{At, ListLocks, LockPage};
use nexus_dispatch::Caller;
use nexus_kernel::Result;
use nexus_macros::compile_once;

use super::Router;
use super::merging::{is_closed, unreachable};

/// Returns the cursor that continues in the zone that is mounted on an inode.
fn cursor_in(point: u64, inner: &str) -> String {
    format!("m{point}:{inner}")
}

fn parse_cursor(cursor: &str) -> Option<(u64, &str)> {
    let (point, inner) = cursor.strip_prefix('m')?.split_once(':')?;
    Some((point.parse().ok()?, inner))
}

#[compile_once]
impl Router {
    pub(super) async fn list_locks(&self, caller: &Caller, request: ListLocks) -> Result<LockPage> {
        let (who, path) = (&caller.context, request.path_prefix.as_deref());
        let (_, mut points) = self.below(who, path.unwrap_or("/"), &At::latest()).await?;
        points.sort_by_key(|point| point.mount.ino);
        let resumed = request.cursor.as_deref().and_then(parse_cursor);
        let mut page = match resumed.filter(|_| !points.is_empty()) {
            Some(_) => LockPage {
                locks: Vec::new(),
                next: None,
            },
            None => self.in_one_zone(caller, request.clone()).await?,
        };
        let (first, inner) = resumed.unwrap_or_default();
        for point in points.iter().filter(|point| point.mount.ino >= first) {
            let ino = point.mount.ino;
            if page.next.is_some() || !page.locks.is_empty() {
                page.next.get_or_insert_with(|| cursor_in(ino, ""));
                break;
            }
            let mut there = request.clone();
            there.path_prefix = Some("/".to_owned());
            there.cursor = (ino == first && !inner.is_empty()).then(|| inner.to_owned());
            match point.call(who, there).await {
                Ok(found) => page = found,
                Err(error) if is_closed(&error) => continue,
                Err(error) => return Err(unreachable(std::slice::from_ref(&point.path), &error)),
            }
            page.next = page.next.map(|next| cursor_in(ino, &next));
        }
        Ok(page)
    }
}
