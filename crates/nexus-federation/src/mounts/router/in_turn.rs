//! Serves the paged requests whose results are not ordered by path: first from the zone itself, and
//! then from each zone that is mounted in it.

use nexus_api::{
    At, EntryPage, FindByMetadata, FindByTag, ListLocks, ListQueues, LockPage, TaskQueuePage,
};
use nexus_dispatch::{Caller, Request};
use nexus_fs::outages::incomplete;
use nexus_kernel::Result;

use super::Router;
use super::merging::is_closed;

/// Returns the cursor that continues in the zone that is mounted on an inode.
pub(super) fn cursor_in(point: u64, inner: &str) -> String {
    format!("m{point}:{inner}")
}

pub(super) fn parse_cursor(cursor: &str) -> Option<(u64, &str)> {
    let (point, inner) = cursor.strip_prefix('m')?.split_once(':')?;
    Some((point.parse().ok()?, inner))
}

/// A request for a page of what is below a path.
pub(super) trait Paged: Request + Clone + Sync {
    /// Returns the request's path prefix and cursor.
    fn position(&mut self) -> (&mut Option<String>, &mut Option<String>);
    /// Returns whether a page is empty, and its cursor.
    fn progress(page: &mut Self::Answer) -> (bool, &mut Option<String>);
    fn nothing() -> Self::Answer;
    /// Returns a page that reports a zone as unreachable, if pages of this kind can.
    fn without(_zone: &str) -> Option<Self::Answer> {
        None
    }
}

macro_rules! paged {
    ($($request:ty => $page:ident { $items:ident $(, $unreachable:ident)? };)*) => {$(
        impl Paged for $request {
            fn position(&mut self) -> (&mut Option<String>, &mut Option<String>) {
                (&mut self.path_prefix, &mut self.cursor)
            }

            fn progress(page: &mut $page) -> (bool, &mut Option<String>) {
                (page.$items.is_empty() $(&& page.$unreachable.is_empty())?, &mut page.next)
            }

            fn nothing() -> $page {
                $page { $items: Vec::new(), next: None $(, $unreachable: Vec::new())? }
            }

            $(fn without(zone: &str) -> Option<$page> {
                Some($page { $unreachable: vec![zone.to_owned()], ..Self::nothing() })
            })?
        }
    )*};
}

paged! {
    ListLocks => LockPage { locks };
    ListQueues => TaskQueuePage { queues };
    FindByTag => EntryPage { entries, unreachable };
    FindByMetadata => EntryPage { entries, unreachable };
}

impl Router {
    pub(super) async fn in_turn<R: Paged>(
        &self,
        caller: &Caller,
        mut request: R,
    ) -> Result<R::Answer> {
        let (who, (path, cursor)) = (&caller.context, request.position());
        let (_, mut points) = self
            .below(who, path.as_deref().unwrap_or("/"), &At::latest())
            .await?;
        points.sort_by_key(|point| point.mount.ino);
        let cursor = cursor.clone();
        let resumed = cursor.as_deref().and_then(parse_cursor);
        let mut page = match resumed.filter(|_| !points.is_empty()) {
            Some(_) => R::nothing(),
            None => self.in_one_zone(caller, request.clone()).await?,
        };
        let (first, inner) = resumed.unwrap_or_default();
        for point in points.iter().filter(|point| point.mount.ino >= first) {
            let (ino, (is_empty, next)) = (point.mount.ino, R::progress(&mut page));
            if next.is_some() || !is_empty {
                next.get_or_insert_with(|| cursor_in(ino, ""));
                break;
            }
            let mut there = request.clone();
            let (path, cursor) = there.position();
            *path = Some("/".to_owned());
            *cursor = (ino == first && !inner.is_empty()).then(|| inner.to_owned());
            match self.call_at(point, who, there).await {
                Ok(found) => page = found,
                Err(error) if is_closed(&error) => continue,
                Err(error) => {
                    page = R::without(&point.path).ok_or_else(|| {
                        incomplete(std::slice::from_ref(&point.path), error.message())
                    })?;
                }
            }
            if let (_, Some(next)) = R::progress(&mut page) {
                *next = cursor_in(ino, next);
            }
        }
        Ok(page)
    }
}
