//! The mount points that the kernel knows, the zones that are open behind them, and the inode
//! numbers of those zones.
//!
//! The high bits of an inode number are its *part*. A zone allocates parts upward from zero, for
//! forks. This table allocates them downward from the largest, one for each part of each mounted
//! zone, and keeps the low bits.

use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use fuser::{INodeNo, Notifier};
use futures::FutureExt;
use futures::future::BoxFuture;
use nexus_kernel::{Error, Result, Revision};
use nexus_types::{At, Ino};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Mutex as AsyncMutex, SetOnce, watch};

use crate::coherence::{Coherence, Invalidator};
use crate::history::numbers::{STATE_MAX, in_part, part_of};
use crate::volume::{MountedVolume, Name, Volume};

mod places;
mod renames;
mod replaced;
mod splits;

use places::Places;
pub(crate) use places::{Evidence, Place};
pub(super) use renames::InTransit;
pub(crate) use replaced::new_numbering;
use replaced::{RETIRED, stale};
use splits::{Following, SplitOff, on_split};

/// A mounted zone, named by the kernel's number for its mount point, or `None` for the outermost one.
pub(super) type ZoneId = Option<Ino>;

/// The number of mounted zones above which the least recently used one is closed. Each open zone
/// costs a thread and a change feed.
const OPEN_ZONES_MAX: usize = 64;

pub(crate) struct Table {
    /// The present state of the outermost zone.
    home: Arc<dyn Volume>,
    /// The state that mounted zones are shown in.
    at: At,
    numbers: RwLock<Numbers>,
    open: Mutex<HashMap<Ino, Arc<Entered>>>,
    notifier: SetOnce<Notifier>,
    home_news: Arc<Invalidator>,
    following: Following,
    /// A loss of changes that was reported while a zone was being closed, and so to no program.
    pub(super) unreported_loss: Mutex<Option<Error>>,
    places: Places,
    /// The kernel's numbers for the inodes that a rename is taking to another zone.
    in_transit: watch::Sender<HashSet<Ino>>,
    uses: AtomicU64,
    this: Weak<Self>,
}

#[derive(Default)]
struct Numbers {
    /// The mount points, by the kernel's number.
    points: HashMap<Ino, Arc<Point>>,
    /// The mount point and original part of each allocated part, from the largest downward.
    parts: Vec<(Ino, u32)>,
    allocated: HashMap<(Ino, u32), u32>,
    /// The zones that were split off while they were shown, by mount point.
    splits: HashMap<Ino, SplitOff>,
    /// The kernel's numbers for their mount points, which are those of the former directories.
    former: HashMap<(ZoneId, Ino), Ino>,
    /// Where the inodes that are known to have changed zones are now, by the kernel's number.
    moved: HashMap<Ino, (ZoneId, Ino)>,
    /// The kernel's numbers that renames between zones have given or taken, by the inode's first zone.
    renamed: HashMap<(ZoneId, Ino), Option<Ino>>,
    /// How many spare numbers are in use.
    spares: u64,
}

struct Point {
    ino: Ino,
    name: Mutex<(Ino, String)>,
    /// The mounted directory, once it has been entered.
    top: OnceLock<Ino>,
    /// The [numbering](Volume::numbering) of the inodes that the kernel knows below it.
    numbering: OnceLock<u64>,
    news: Arc<Invalidator>,
    /// Held while the zone is being opened.
    opening: AsyncMutex<()>,
}

/// A mounted zone that is open.
pub(super) struct Entered {
    pub(super) volume: Arc<dyn Volume>,
    pub(super) top: Ino,
    /// The zone's present state, through which its own mount points are entered.
    present: Arc<dyn Volume>,
    point: Arc<Point>,
    /// Whether this mount has changed the zone since it was opened.
    pub(super) is_changed: AtomicBool,
    last_use: AtomicU64,
    _coherence: Option<Coherence>,
}

impl Entered {
    pub(super) fn point(&self) -> Ino {
        self.point.ino
    }

    pub(super) async fn catch_up(&self, until: Revision) -> Result<()> {
        self.point.news.catch_up(&*self.volume, until).await
    }
}

impl Numbers {
    fn origin(&self, ino: Ino) -> Option<(Ino, u32)> {
        let index = STATE_MAX.checked_sub(part_of(ino))?;
        self.parts.get(index as usize).copied()
    }

    fn known(&self, zone: ZoneId, ino: Ino) -> Option<Ino> {
        if let Some(former) = self.former.get(&(zone, ino)) {
            return Some(*former);
        }
        if let Some(point) = zone
            && self.points.get(&point)?.top.get() == Some(&ino)
        {
            return Some(point);
        }
        let first = self.first_zone(zone, ino);
        if let Some(renamed) = self.renamed.get(&(first, ino)) {
            return *renamed;
        }
        match first {
            Some(point) => Some(in_part(*self.allocated.get(&(point, part_of(ino)))?, ino)),
            None => self.origin(ino).is_none().then_some(ino),
        }
    }

    fn allocate(&mut self, zone: ZoneId, ino: Ino) -> Option<Ino> {
        if let Some(known) = self.known(zone, ino) {
            return Some(known);
        }
        let first = self.first_zone(zone, ino);
        if self.renamed.contains_key(&(first, ino)) {
            return self.allocate_spare(zone, ino);
        }
        self.in_part_of(first?, ino)
    }

    fn in_part_of(&mut self, point: Ino, ino: Ino) -> Option<Ino> {
        let key = (point, part_of(ino));
        if let Some(part) = self.allocated.get(&key) {
            return Some(in_part(*part, ino));
        }
        let count = u32::try_from(self.parts.len()).ok();
        let part = STATE_MAX - count.filter(|count| *count < STATE_MAX / 2)?;
        self.allocated.insert(key, part);
        self.parts.push(key);
        Some(in_part(part, ino))
    }

    fn place(&self, ino: Ino) -> (ZoneId, Ino) {
        match (self.moved.get(&ino), self.origin(ino)) {
            (Some(place), _) => *place,
            (None, Some((point, part))) => (Some(point), in_part(part, ino)),
            (None, None) => (None, ino),
        }
    }
}

fn news_of(table: &Weak<Table>, zone: ZoneId) -> Arc<Invalidator> {
    let place = Place::new(Weak::clone(table), zone);
    let (on_split, table) = (on_split(table, zone), Weak::clone(table));
    let renumber = move |inner: Ino| table.upgrade()?.numbers.read().known(zone, inner);
    Arc::new(Invalidator::new(Box::new(renumber), on_split, place))
}

impl Table {
    pub(super) fn new(home: Arc<dyn Volume>, at: At) -> Arc<Self> {
        let (mut numbers, top) = (Numbers::default(), home.top());
        if top != Ino::ROOT {
            numbers.former.insert((None, top), Ino::ROOT);
            numbers.moved.insert(Ino::ROOT, (None, top));
        }
        Arc::new_cyclic(|this| Self {
            home,
            at,
            numbers: RwLock::new(numbers),
            open: Mutex::default(),
            notifier: SetOnce::new(),
            home_news: news_of(this, None),
            following: Following::default(),
            unreported_loss: Mutex::default(),
            places: Places::default(),
            in_transit: watch::Sender::new(HashSet::new()),
            uses: AtomicU64::new(0),
            this: Weak::clone(this),
        })
    }

    /// Sets the channel to the kernel, once the zone is mounted.
    pub(crate) fn notify_through(&self, notifier: Notifier, directory: &Path) {
        self.places.set_directory(directory);
        // A mount is started only once, so the cell is empty.
        let _ = self.notifier.set(notifier);
    }

    pub(crate) fn home_news(&self) -> Arc<Invalidator> {
        Arc::clone(&self.home_news)
    }

    pub(super) fn entered(&self) -> Vec<Arc<Entered>> {
        self.open.lock().values().cloned().collect()
    }

    pub(super) fn add_point(&self, ino: Ino, (parent, name): Name<'_>) {
        let points = &mut self.numbers.write().points;
        let point = points.entry(ino).or_insert_with(|| self.new_point(ino));
        *point.name.lock() = (parent, name.to_owned());
    }

    fn new_point(&self, ino: Ino) -> Arc<Point> {
        Arc::new(Point {
            ino,
            name: Mutex::new((ino, String::new())),
            top: OnceLock::new(),
            numbering: OnceLock::new(),
            news: news_of(&self.this, Some(ino)),
            opening: AsyncMutex::default(),
        })
    }

    /// Returns the kernel's number for an inode of a mounted zone or of the outermost one.
    pub(super) fn shown(&self, zone: Option<&Entered>, ino: Ino) -> Result<Ino> {
        let zone = zone.map(Entered::point);
        let (known, has_moved) = {
            let numbers = self.numbers.read();
            let has_moved = numbers.first_zone(zone, ino) != zone;
            (numbers.known(zone, ino), has_moved)
        };
        if let (Some(known), false) = (known, has_moved) {
            return Ok(known);
        }
        let mut numbers = self.numbers.write();
        let used_up = || Error::limit("the mount has used up its inode numbers; mount it again");
        let shown = numbers.allocate(zone, ino).ok_or_else(used_up)?;
        if has_moved && !numbers.splits.contains_key(&shown) {
            numbers.moved.insert(shown, (zone, ino));
        }
        Ok(shown)
    }

    /// Returns where an inode that the kernel knows was last seen.
    pub(super) fn place(&self, ino: Ino) -> (ZoneId, Ino) {
        self.numbers.read().place(ino)
    }

    /// Returns the zone of an inode that the kernel knows, and the inode's number there.
    pub(super) async fn locate(&self, ino: Ino) -> Result<(Option<Arc<Entered>>, Ino)> {
        let (point, inner) = self.place(ino);
        let Some(point) = point else {
            return Ok((None, inner));
        };
        let zone = self.enter(point).await?;
        // Opening the zone may have retired the number.
        if self.place(ino).0 == Some(RETIRED) {
            return Err(stale());
        }
        Ok((zone, inner))
    }

    /// Returns the zone that is mounted on `ino`, or `None` if `ino` is not a mount point.
    pub(super) async fn enter(&self, ino: Ino) -> Result<Option<Arc<Entered>>> {
        let Some(point) = self.numbers.read().points.get(&ino).cloned() else {
            return Ok(None);
        };
        match self.already_open(ino) {
            Some(zone) => Ok(Some(zone)),
            None => self.open_zone(point).await.map(Some),
        }
    }

    pub(super) fn already_open(&self, point: Ino) -> Option<Arc<Entered>> {
        let zone = self.open.lock().get(&point).cloned()?;
        zone.last_use.store(self.next_use(), Ordering::Relaxed);
        Some(zone)
    }

    fn open_zone(&self, point: Arc<Point>) -> BoxFuture<'_, Result<Arc<Entered>>> {
        async move {
            let _opening = point.opening.lock().await;
            if let Some(zone) = self.already_open(point.ino) {
                return Ok(zone);
            }
            let (outer, ino) = self.locate(point.ino).await?;
            let outer = outer.as_ref().map_or(&self.home, |outer| &outer.present);
            let MountedVolume {
                volume: present,
                top,
            } = outer.enter(ino).await?;
            if *point.numbering.get_or_init(|| present.numbering()) != present.numbering() {
                return self.open_zone(self.renew(&point)).await;
            }
            point.top.get_or_init(|| top);
            let (volume, coherence) = self.state_of(&point, &present).await?;
            let zone = Arc::new(Entered {
                volume,
                top,
                present,
                point: Arc::clone(&point),
                is_changed: AtomicBool::new(false),
                last_use: AtomicU64::new(self.next_use()),
                _coherence: coherence,
            });
            self.open.lock().insert(point.ino, Arc::clone(&zone));
            self.close_one_if_full();
            Ok(zone)
        }
        .boxed()
    }

    /// Returns the state of a mounted zone that is shown, and follows its changes if it can change.
    async fn state_of(
        &self,
        point: &Point,
        present: &Arc<dyn Volume>,
    ) -> Result<(Arc<dyn Volume>, Option<Coherence>)> {
        match &self.at {
            At::Latest => {}
            At::Time(_) => return Ok((present.as_of(self.at.clone()).await?, None)),
            _ => {
                return Err(Error::unsupported(
                    "a revision or snapshot belongs to one zone; name a time to look into a \
                     mounted zone",
                ));
            }
        }
        let after = match point.news.notified_until() {
            Some(told) => told,
            None => present.revision().await?,
        };
        let (news, notifier) = (Arc::clone(&point.news), self.notifier.wait().await.clone());
        let coherence = Coherence::start(Arc::clone(present), news, notifier, after);
        Ok((Arc::clone(present), Some(coherence)))
    }

    /// Starts to close the least recently used zone that has no open file or running request.
    fn close_one_if_full(&self) {
        let open = self.open.lock();
        if open.len() <= OPEN_ZONES_MAX {
            return;
        }
        let idle = open.values().filter(|zone| Arc::strong_count(zone) == 1);
        let oldest = idle.min_by_key(|zone| zone.last_use.load(Ordering::Relaxed));
        if let (Some(zone), Some(table)) = (oldest.cloned(), self.this.upgrade()) {
            let last_use = zone.last_use.load(Ordering::Relaxed);
            tokio::spawn(async move { table.close(zone, last_use).await });
        }
    }

    /// Closes a zone unless it was used after `last_use`. The zone stays open until its changes are
    /// durable, so that `fsync` and an unmount still wait for them.
    async fn close(&self, zone: Arc<Entered>, last_use: u64) {
        if zone.is_changed.load(Ordering::Acquire)
            && let Err(error) = zone.volume.sync().await
            && error.fact("mount_ended").is_none()
        {
            tracing::warn!(?error, "cannot make the changes in a mounted zone durable");
            if error.fact("changes_lost").is_some() {
                *self.unreported_loss.lock() = Some(error);
            }
            // Other zones are tried before this one is tried again.
            zone.last_use.store(self.next_use(), Ordering::Relaxed);
            return;
        }
        let mut open = self.open.lock();
        if Arc::strong_count(&zone) > 2 || zone.last_use.load(Ordering::Relaxed) != last_use {
            drop(open);
            return self.close_one_if_full();
        }
        open.remove(&zone.point());
        // Without its feed, the kernel must look up the zone's paths again, which reopens it.
        let (notifier, (parent, name)) =
            (self.notifier.get().cloned(), zone.point.name.lock().clone());
        tokio::task::spawn_blocking(move || {
            notifier.map(|it| it.inval_entry(INodeNo(parent.0), OsStr::new(&name)))
        });
    }

    fn next_use(&self) -> u64 {
        self.uses.fetch_add(1, Ordering::Relaxed)
    }
}
