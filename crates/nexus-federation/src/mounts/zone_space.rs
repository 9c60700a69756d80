//! A zone's own tree as a [`Space`], and the passage from its mount points to their targets.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_api::{At, MOUNT_ENDED, Retry, Right, Rights};
use nexus_dispatch::{AnyAnswer, AnyRequest, Caller, Dispatcher};
use nexus_fs::{At as When, Ino, MountPoint};
use nexus_kernel::{Durability, Error, Outcome, Result};
use nexus_service_api::guest::{EVERYONE, mount_ended};
use nexus_service_api::{Context, Principal, RETRY_AFTER_MS, join_prefixes};
use tokio::time::Instant;

use crate::mounts::idempotency;
use crate::mounts::itinerary::Itinerary;
use crate::mounts::space::{Point, Space, at_beyond, snapshot_name};
use crate::records::{Reference, ReferenceKind, Target};
use crate::site::{Located, Site};
use crate::transactions::{LocateZones, is_preparation};
use crate::transport::claim::{Claim, common_prefixes};

impl Site {
    /// Returns the reference through which a guest from the zone `home` enters, and counts the request.
    pub(crate) fn admit_through(&self, home: &str, reference: &str) -> Result<Arc<Reference>> {
        let reference = self.state.references.get(reference).filter(|it| {
            matches!(it.kind, ReferenceKind::Local) && it.holder.as_deref() == Some(home)
        });
        let reference = reference.ok_or_else(mount_ended)?;
        self.node.admit().map(|()| reference)
    }

    fn point_at(&self, point: MountPoint) -> Result<Point> {
        let mount = self.state.mount(point.ino.0);
        Ok(Point {
            mount: mount.ok_or_else(|| mount_ended().with("path", &point.path))?,
            path: point.path,
            site: Arc::new(self.clone()),
        })
    }
}

#[async_trait]
impl Space for Site {
    fn own(&self) -> &dyn Dispatcher {
        &*self.own
    }

    fn site(&self) -> &Site {
        self
    }

    fn is_splitting(&self) -> bool {
        self.state.is_splitting()
    }

    /// A revision belongs to the zone that the path leads to now, unless it is from before the split
    /// that made the mount. A time or a snapshot uses the mount points of that moment, if there were any.
    async fn locate(
        &self,
        who: &Context,
        path: &str,
        at: &At,
        enters: bool,
    ) -> Result<Option<(Point, String)>> {
        let files = self.state.files(who);
        let Ok(when) = When::try_from(at) else {
            return Ok(None);
        };
        let is_moment = matches!(when, When::Time(_) | When::Ago(_) | When::Snapshot(_));
        if is_moment && let Some((point, rest)) = files.mount_on(path, when.clone(), enters).await?
        {
            return Ok(Some((self.point_at(point)?, rest)));
        }
        let Some((point, rest)) = files.mount_on(path, When::Latest, enters).await? else {
            return Ok(None);
        };
        if let Some(inherited) = self.inherited_point(&point).await? {
            return Ok(Some((inherited, rest)));
        }
        let split = self.state.mount(point.ino.0).and_then(|mount| mount.split);
        let is_own = match when {
            When::Revision(revision) | When::Operation(revision) => {
                split.is_some_and(|split| revision.0 <= split.revision)
            }
            _ => is_moment && files.lstat(&point.path, when).await.is_ok(),
        };
        Ok(if is_own {
            None
        } else {
            Some((self.point_at(point)?, rest))
        })
    }

    async fn below(&self, who: &Context, path: &str, at: &At) -> Result<(String, Vec<Point>)> {
        let Some(at) = snapshot_name(at).map(At::from).or_else(|| at_beyond(at)) else {
            return Ok((path.to_owned(), Vec::new()));
        };
        let files = self.state.files(who);
        let (top, points) = files.mounts_below(path, When::try_from(&at)?).await?;
        let points = points
            .into_iter()
            .filter_map(|point| self.point_at(point).ok());
        let mut points: Vec<Point> = points.collect();
        points.extend(self.inherited_points(who, &top).await?);
        points.sort_by(|one, other| one.path.split('/').cmp(other.path.split('/')));
        Ok((top, points))
    }

    async fn point(&self, who: &Context, ino: u64) -> Result<Point> {
        // Hidden, removed and ended mounts look alike, so that numbers cannot be probed.
        match self.state.files(who).mount_point(Ino(ino)).await {
            Ok(point) if self.state.mount(ino).is_some() => self.point_at(point),
            Ok(point) => self.inherited_point(&point).await?.ok_or_else(mount_ended),
            Err(error) if error.kind() != nexus_kernel::Kind::NotFound => Err(error),
            Err(_) => Err(mount_ended()),
        }
    }
}

impl Site {
    /// Sends a request whose paths are relative to the mounted directory.
    pub(crate) async fn send_through(
        &self,
        point: &Point,
        caller: Caller,
        mut request: AnyRequest,
    ) -> Result<AnyAnswer> {
        // A sync is served by the leader, which may be at another site.
        if self.state.is_shared()
            && let Some(durability) = request.parts().durability
        {
            *durability = Durability::Sync;
        }
        let is_changing = || matches!(&point.mount.target, Target::Zone(name) if self.node.is_changing_mode(name));
        let was_changing = is_changing();
        let answer = self.send_to_target(point, caller, request).await;
        // A change of mode replaces this site's copy, and only then gives it the mount's reference.
        answer.map_err(|error| {
            if error.fact(MOUNT_ENDED).is_some() && (was_changing || is_changing()) {
                being_replaced(error.outcome())
            } else {
                error
            }
        })
    }

    async fn send_to_target(
        &self,
        point: &Point,
        mut caller: Caller,
        request: AnyRequest,
    ) -> Result<AnyAnswer> {
        let (state, mount) = (&self.state, &point.mount);
        let principal = &caller.context.principal;
        principal.check_in_force(|| state.clock.now())?;
        let only_commits =
            request.policy.retry == Retry::WithKey && request.row.right != Right::Read;
        if mount.target != Target::Here {
            state.check_may_cross(principal, mount)?;
            // A commit beyond the mount proves nothing about this zone's keys and roles. A follower has passed
            // its whole barrier.
            if only_commits && !is_preparation(&request) && !state.is_read_only {
                self.node.confirm_since(Instant::now()).await?;
            }
        }
        match &mount.target {
            Target::Zone(name) => {
                if request.row.right != Right::Read {
                    self.node.await_mode(name).await;
                }
                // Whoever may set the quotas below a mount also sees all of them.
                let lists_quotas = request.get::<nexus_api::ListQuotas>();
                let needed = lists_quotas.map_or(request.row.right, |_| Right::Admin);
                let claim = Claim::within_cluster(&caller.context, point, needed).await?;
                self.note_crossing(point, name, request.row.right).await?;
                idempotency::shorten(&mut caller);
                let is_plan = request.get::<LocateZones>().is_some();

                let locating = match is_plan || only_commits {
                    true => self.node.locate_unconfirmed(name),
                    false => self.node.locate(name),
                };
                let located = locating.await?;
                // The zone may have been replaced while the request waited for it.
                self.check_inodes(name, &caller, &request)?;
                let target = match located {
                    Located::Here(target) => target,
                    Located::Elsewhere => {
                        return Box::pin(self.forward_to_member(
                            name,
                            &mount.reference,
                            claim,
                            caller,
                            request,
                        ))
                        .await;
                    }
                    Located::Missing => return Err(mount_ended()),
                };
                let serving = async {
                    let reference = target.admit_through(&state.name, &mount.reference)?;
                    claim
                        .admit(&target.state, &reference, &mut caller.context)
                        .await?;
                    target.dispatch(&caller, request).await
                };
                match is_plan || only_commits {
                    true => target.confirming(is_plan, Box::pin(serving)).await,
                    false => serving.await,
                }
            }
            Target::Peer(name) => {
                let claim = Claim::of(&state.shares, &caller.context, point)?;
                self.peer(name)?
                    .forward(mount, &claim, caller, request)
                    .await
            }
            Target::Here => {
                let who = confined(&caller.context.principal, &mount.directory, mount.read_only)?;
                caller.context.principal = Arc::new(who);
                self.enter(mount.directory.clone(), None, caller, request)
                    .await
            }
        }
    }

    /// Refuses a request with inode numbers of an earlier zone or copy.
    fn check_inodes(&self, zone: &str, caller: &Caller, request: &AnyRequest) -> Result<()> {
        if !request.row.name.starts_with("Inodes/") {
            return Ok(());
        }
        let id = caller.context.request_id.as_deref();
        self.node.check_numbering(zone, id, true)
    }

    /// Records that a request leaves for another zone. A follower sends only the changes that it relays.
    async fn note_crossing(&self, point: &Point, zone: &str, right: Right) -> Result<()> {
        let (state, is_change) = (&self.state, right != Right::Read);
        // No other member has a copy of a shared zone, so none can relay its requests.
        if state.is_shared() {
            return Ok(());
        }
        if state.is_relaying() {
            if let Some(subzone) = state.subzone_behind(&point.mount) {
                self.confirm_handed_down(&subzone).await?;
            }
        } else if is_change && state.is_read_only && self.has_members() {
            return Err(Itinerary::decline());
        }
        Itinerary::cross(zone, is_change)
    }

    /// Resolves the subject of a role, as a user of the mounting zone typed it, to `kind:id`.
    pub(crate) async fn full_name(&self, name: &str) -> Result<String> {
        match name {
            "everyone" => Ok(format!("group:{EVERYONE}")),
            _ if name.trim_start_matches("group:").starts_with('+') => {
                Ok(format!("group:{}", name.trim_start_matches("group:")))
            }
            _ => self.state.shares.full_name(name).await,
        }
    }
}

fn being_replaced(outcome: Outcome) -> Error {
    let error = Error::unavailable(
        "this site's copy of the zone is being replaced, because its consistency mode is being \
         changed; try again, or see `nexus zones status`",
    )
    .with(RETRY_AFTER_MS, 500);
    if outcome == Outcome::Unknown {
        error.outcome_unknown()
    } else {
        error
    }
}

/// Returns the same principal, limited to one directory of its zone.
fn confined(who: &Principal, directory: &str, read_only: bool) -> Result<Principal> {
    let prefixes = common_prefixes(who, directory);
    if prefixes.is_empty() {
        return Err(Error::denied(
            "the directory is outside this key's prefix; ask an administrator for a wider key",
        ));
    }
    Ok(Principal {
        prefix: join_prefixes(&prefixes),
        rights: if read_only {
            Rights::ReadOnly
        } else {
            who.rights
        },
        ..who.clone()
    })
}
