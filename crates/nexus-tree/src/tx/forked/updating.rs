//! Begins a new epoch of a fork: advances its base, and replaces its rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Op, Result, Revision, Value};

use crate::forks::epochs::SpanRecord;
use crate::forks::rows::{Overrides, OwnRows, Place, state_in};
use crate::forks::{Part, UpdateRecord, WHITEOUT, part_of};
use crate::keys;
use crate::records::{self, Ended, InodeRecord, unreadable};
use crate::tree::format_with_updates;
use crate::tx::{Slot, Tx};
use crate::view::View;

/// The number of an inode's additional names to read at a time.
const PAGE: usize = 500;

/// What becomes of a row that the fork has.
enum Fate {
    Stays,
    /// The row is deleted. A file then inherits its version with this number added.
    Goes(u64),
}

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Makes a fork inherit what `origin`, a baseline of it, shows, and have exactly the rows that are
    /// `wanted`. The commit fails if `rows` have changed.
    pub async fn begin_epoch(
        &mut self,
        part: &Arc<Part>,
        origin: View<'_>,
        rows: OwnRows,
        mut wanted: Overrides,
    ) -> Result<()> {
        Box::pin(self.keep_open_files(part, origin, &mut wanted)).await?;
        let mut fates = Vec::new();
        let inos = rows.inodes.keys().chain(wanted.inodes.keys()).copied();
        for ino in inos.collect::<BTreeSet<_>>() {
            let row = rows.inodes.get(&ino);
            let fate = match wanted.untouched.contains(&ino) {
                true => Fate::Stays,
                false => {
                    let state = wanted.inodes.remove(&ino);
                    self.override_inode((part, origin), ino, row, state).await?
                }
            };
            fates.extend(row.map(|_| (keys::inode(ino), fate)));
        }
        let places = rows.names.keys().chain(wanted.names.keys()).cloned();
        for place in places.collect::<BTreeSet<_>>() {
            let (key, row) = (keys::dentry(place.0, &place.1), rows.names.get(&place));
            let state = wanted.names.remove(&place);
            let fate = state.map_or(Fate::Goes(0), |_| Fate::Stays);
            fates.extend(row.map(|_| (key.clone(), fate)));
            if let Some(slot) = self.override_row(key, row, state)? {
                self.dentries.insert(place, slot);
            }
        }
        self.record_spans(part, fates).await?;
        for (ino, since) in rows.metadata {
            if !wanted.metadata.contains_key(&ino) && !wanted.untouched.contains(&ino) {
                self.replace_metadata(ino, BTreeMap::new()).await?;
                let mark = keys::own_metadata(ino);
                self.end_span(part, &mark, since.0, 0);
                self.ops.push(Op::Delete(mark));
            }
        }
        for (ino, metadata) in wanted.metadata {
            self.outlives_fork(ino).await?;
            self.replace_metadata(ino, metadata).await?;
        }
        self.guards.extend(rows.guards);
        let update = UpdateRecord {
            base: origin.epoch(part).await?.base.0,
            time: self.now.0,
            parts: part.numbers(),
        };
        let key = keys::fork_update(part.fork());
        self.ops.push(Op::PutStamped(key, records::encode(&update)));
        self.also(format_with_updates(self.tree().content.algorithm()));
        // Every transaction that has read the fork must start again.
        self.moves_directory();
        self.forked.updated = Some(Arc::clone(part));
        Ok(())
    }

    /// Keeps each open file that loses its last name until it is closed, as an unlink does.
    async fn keep_open_files(
        &mut self,
        part: &Part,
        origin: View<'_>,
        wanted: &mut Overrides,
    ) -> Result<()> {
        let (now, root) = (self.view, part.root());
        let mut open = self.tree().hooks.open_inodes();
        open.retain(|ino| part.is_with(part_of(*ino)));
        for ino in open {
            let stays = match wanted.inodes.get(&ino) {
                Some(state) => state.is_some(),
                None => origin.path_within(ino, root).await?.is_some(),
            };
            if stays || now.path_within(ino, root).await?.is_none() {
                continue;
            }
            let Some(file) = now.inode(ino).await?.filter(|it| !it.record.is_dir()) else {
                continue;
            };
            let mut record = file.record.clone();
            (record.links, record.changed) = (0, self.now.0);
            let values = now.metadata_of(ino).await?;
            wanted.inodes.insert(ino, Some((record, Vec::new())));
            wanted.metadata.insert(ino, values);
            self.leave_orphan(ino).await?;
        }
        Ok(())
    }

    /// Brings a row into a state, or deletes it for `None`. Returns the slot that does so, if the
    /// row has a value before or after.
    fn override_row<T: prost::Message + Default + Clone + PartialEq>(
        &mut self,
        key: Bytes,
        row: Option<&Value>,
        state: Option<Option<T>>,
    ) -> Result<Option<Slot<T>>> {
        let before: Option<T> = row.map(state_in).transpose()?.flatten();
        match (&before, &state) {
            (Some(_), None) => _ = self.forked.deleted.insert(key),
            (None, None) => self.ops.push(Op::Delete(key)),
            (None, Some(None)) if row.is_none() => self.ops.push(Op::Put(key, WHITEOUT)),
            _ => {}
        }
        let (row, now) = (row.map(|row| row.revision), state.flatten());
        let base = before.zip(row);
        Ok((base.is_some() || now.is_some()).then_some(Slot { base, row, now }))
    }

    async fn override_inode(
        &mut self,
        (part, origin): (&Part, View<'_>),
        ino: u64,
        row: Option<&Value>,
        state: Option<Option<(InodeRecord, Vec<Place>)>>,
    ) -> Result<Fate> {
        let before: Option<InodeRecord> = row.map(state_in).transpose()?.flatten();
        let (mut fate, mut names) = (Fate::Stays, Vec::new());
        let state = match state {
            Some(Some((mut record, others))) => {
                names = others;
                if !record.is_dir() {
                    self.number_version(origin, ino, before.as_ref(), &mut record)
                        .await?;
                }
                Some(Some(record))
            }
            Some(None) => Some(None),
            None => {
                let epoch = origin.epoch(part).await?;
                let added = origin.added_versions(part, epoch, ino).await?;
                let shown = origin.inode(ino).await?;
                let shown = shown.map_or(added, |it| it.record.version);
                let last = self.last_version(ino, before.as_ref()).await?;
                fate = Fate::Goes(added + last.map_or(0, |it| (it + 1).saturating_sub(shown)));
                None
            }
        };
        if before.is_some_and(|it| it.links > 1 && !it.is_dir()) {
            for row in self
                .view
                .scanner(keys::extra_names(ino), PAGE)
                .all()
                .await?
            {
                let name = keys::parse_extra_name(&row.key);
                let (parent, name) = name.ok_or_else(|| unreadable("name of an inode"))?;
                self.set_other_name(ino, parent, name, false);
            }
        }
        for (parent, name) in names {
            self.set_other_name(ino, parent, &name, true);
        }
        if let Some(slot) = self.override_row(keys::inode(ino), row, state)? {
            self.inodes.insert(ino, slot);
        }
        Ok(fate)
    }

    /// Gives a file a new version, unless it keeps the content of its row. Each version holds one
    /// reference to its content.
    async fn number_version(
        &self,
        origin: View<'_>,
        ino: u64,
        before: Option<&InodeRecord>,
        record: &mut InodeRecord,
    ) -> Result<()> {
        if let Some(before) = before.filter(|before| before.etag == record.etag) {
            (record.version, record.written_as) = (before.version, before.written_as);
            (record.place, record.inline) = (before.place, before.inline.clone());
            record.external.clone_from(&before.external);
            return Ok(());
        }
        let shown = origin.inode(ino).await?.map_or(0, |it| it.record.version);
        let last = self.last_version(ino, before).await?.unwrap_or(0);
        record.begin_version(record.version.max(shown).max(last) + 1);
        Ok(())
    }

    /// Returns the version of the newest stored state of an inode.
    async fn last_version(&self, ino: u64, live: Option<&InodeRecord>) -> Result<Option<u64>> {
        if let Some(live) = live {
            return Ok(Some(live.version));
        }
        let Some(row) = self.tree().last_row(keys::inode_history_of(ino)).await? else {
            return Ok(None);
        };
        let ended: Ended = records::decode(row.value.bytes)?;
        Ok(Some(match ended.collected() {
            Some(version) => version,
            None => records::decode::<InodeRecord>(ended.into_known())?.version,
        }))
    }

    async fn replace_metadata(&mut self, ino: u64, values: BTreeMap<String, Bytes>) -> Result<()> {
        let keys = self.metadata_keys(ino).await?.clone();
        for key in keys.iter().filter(|key| !values.contains_key(*key)) {
            self.set_metadata(ino, key, None).await?;
        }
        for (key, value) in values {
            self.set_metadata(ino, &key, Some(value)).await?;
        }
        Ok(())
    }

    /// Records that the fork had these rows in the epoch that ends.
    async fn record_spans(&mut self, part: &Part, fates: Vec<(Bytes, Fate)>) -> Result<()> {
        let Revision(began) = self.view.epoch(part).await?.since;
        let open = |(key, _): &(Bytes, Fate)| keys::open_span(part.fork(), key);
        let opens: Vec<Bytes> = fates.iter().map(open).collect();
        let spans = self.get_many(&opens).await?;
        for (((key, fate), open), span) in fates.into_iter().zip(opens).zip(spans) {
            match (fate, span) {
                (Fate::Stays, Some(_)) => {}
                (Fate::Stays, None) => {
                    let span = SpanRecord {
                        since: began,
                        versions: 0,
                    };
                    self.ops.push(Op::Put(open, records::encode(&span)));
                }
                (Fate::Goes(versions), None) => self.end_span(part, &key, began, versions),
                (Fate::Goes(versions), Some(span)) => {
                    let since = records::decode::<SpanRecord>(span.bytes)?.since;
                    self.end_span(part, &key, since, versions);
                    self.ops.push(Op::Delete(open));
                }
            }
        }
        Ok(())
    }

    fn end_span(&mut self, part: &Part, key: &[u8], since: u64, versions: u64) {
        let span = records::encode(&SpanRecord { since, versions });
        let key = keys::span(part.fork(), key);
        self.ops.push(Op::PutStamped(key, span));
    }
}
