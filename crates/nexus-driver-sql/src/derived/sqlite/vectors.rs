//! Indexes and searches the signs of passages with sqlite-vec. Every search is exact.
//!
//! A `vec0` table packs the vectors of a model into chunks. Its own search returns at most 4,096
//! rows, and passes over each chunk once for each of them. A search therefore reads the chunks from
//! the table's shadow tables, whose layout is that of the pinned version, and keeps a heap.

use std::collections::BinaryHeap;
use std::path::Path;

use nexus_store_api::{EmbeddedContent, NearestQuery, Neighbour};
use rusqlite::auto_extension::RawAutoExtension;
use rusqlite::{Connection, OptionalExtension, Result, ffi};

const CHUNK_ROWS: usize = 256;

/// Opens a connection that has sqlite-vec. Those that run users' queries do not have it.
#[expect(unsafe_code, reason = "sqlite-vec exports only its C entry point")]
pub(super) fn connect(file: &Path) -> Result<Connection> {
    let db = Connection::open(file)?;
    let mut message = std::ptr::null_mut();
    // SAFETY: the crate declares the entry point without its parameters, which are those of every
    // extension. It is compiled with SQLITE_CORE, so it ignores the last one. The connection is
    // open, and `message` is either null or allocated by SQLite.
    let code = unsafe {
        let init = std::mem::transmute::<unsafe extern "C" fn(), RawAutoExtension>(
            sqlite_vec::sqlite3_vec_init,
        );
        let code = init(db.handle(), &raw mut message, std::ptr::null());
        ffi::sqlite3_free(message.cast());
        code
    };
    match code {
        ffi::SQLITE_OK => Ok(db),
        _ => Err(rusqlite::Error::SqliteFailure(ffi::Error::new(code), None)),
    }
}

fn model_id(db: &Connection, name: &str, bits: usize) -> Result<Option<i64>> {
    let find = "SELECT id FROM models WHERE name = ? AND bits = ?";
    db.query_row(find, (name, bits as u32), |row| row.get(0))
        .optional()
}

pub(super) fn add(
    db: &Connection,
    name: &str,
    bits: usize,
    entries: &[EmbeddedContent],
) -> Result<()> {
    let model = match model_id(db, name, bits)? {
        Some(model) => model,
        None => {
            let model = db
                .prepare("INSERT INTO models (name, bits) VALUES (?, ?)")?
                .insert((name, bits as u32))?;
            db.execute_batch(&format!("CREATE VIRTUAL TABLE signs_{model} USING vec0(signs bit[{bits}], chunk_size={CHUNK_ROWS})"))?;
            model
        }
    };
    let mut list =
        db.prepare("INSERT INTO passages (model, signs, content, kind) VALUES (?, ?, ?, ?)")?;
    let mut index = db.prepare(&format!(
        "INSERT INTO signs_{model} (rowid, signs) VALUES (?, vec_bit(?))"
    ))?;
    for entry in entries {
        for signs in &entry.signs {
            let id = list.insert((model, signs, &entry.content, &entry.kind))?;
            index.execute((id, signs))?;
        }
    }
    Ok(())
}

/// Removes the passages of contents, each of one kind or of all. `vec0` overwrites them with zeros.
pub(super) fn remove<'key>(
    db: &Connection,
    keys: impl Iterator<Item = (&'key String, Option<&'key String>)>,
) -> Result<()> {
    let mut delete = db.prepare(
        "DELETE FROM passages WHERE content = ? AND kind = coalesce(?, kind) RETURNING model, id",
    )?;
    for key in keys {
        let deleted: Result<Vec<(i64, i64)>> =
            delete.query_map(key, |row| row.try_into())?.collect();
        for (model, id) in deleted? {
            db.execute(&format!("DELETE FROM signs_{model} WHERE rowid = ?"), [id])?;
        }
    }
    Ok(())
}

/// Returns the model and the signs of an entry.
pub(super) fn of_entry(
    db: &Connection,
    content: &str,
    kind: &str,
) -> Result<(Option<String>, Vec<Vec<u8>>)> {
    let mut find = db.prepare("SELECT name, signs FROM passages p JOIN models m ON m.id = model WHERE content = ? AND kind = ? ORDER BY p.id")?;
    let (mut rows, mut model, mut signs) = (find.query([content, kind])?, None, Vec::new());
    while let Some(row) = rows.next()? {
        model = row.get(0)?;
        signs.push(row.get(1)?);
    }
    Ok((model, signs))
}

pub(super) fn nearest(db: &Connection, query: NearestQuery, bits: usize) -> Result<Vec<Neighbour>> {
    let Some(model) = model_id(db, &query.model, bits)? else {
        return Ok(Vec::new());
    };
    let mut best = Best {
        limit: query.limit,
        found: BinaryHeap::new(),
    };
    if let Some(mut contents) = query.among {
        contents.sort_unstable();
        contents.dedup();
        let mut scan = db.prepare(
            "SELECT CAST(vec_distance_hamming(vec_bit(signs), vec_bit(?)) AS INTEGER), id FROM passages WHERE model = ? AND content = ?",
        )?;
        for content in contents {
            for passage in scan.query_map((&query.signs, model, content), |row| row.try_into())? {
                best.add(passage?);
            }
        }
    } else {
        scan_chunks(db, model, &query.signs, &mut best)?;
    }
    let mut find = db.prepare("SELECT content, kind FROM passages WHERE id = ?")?;
    let neighbour = |(distance, id)| {
        let (content, kind) = find.query_row([id], |row| row.try_into())?;
        Ok(Neighbour {
            content,
            kind,
            distance,
        })
    };
    // In the order of the ids, each page of the table is read once.
    let mut passages = best.found.into_vec();
    passages.sort_unstable_by_key(|(_, id)| *id);
    let mut found = passages
        .into_iter()
        .map(neighbour)
        .collect::<Result<Vec<_>>>()?;
    found.sort_by_key(|neighbour| neighbour.distance);
    Ok(found)
}

fn scan_chunks(db: &Connection, model: i64, wanted: &[u8], best: &mut Best) -> Result<()> {
    let mut scan = db.prepare(&format!(
        "SELECT rowids, vectors FROM signs_{model}_chunks JOIN signs_{model}_vector_chunks00 v ON v._rowid_ = chunk_id"
    ))?;
    let (mut chunks, wanted) = (scan.query([])?, wanted.as_chunks().0);
    let differences = |(a, b): (&[u8; 8], &[u8; 8])| {
        (u64::from_ne_bytes(*a) ^ u64::from_ne_bytes(*b)).count_ones()
    };
    while let Some(chunk) = chunks.next()? {
        let ids = chunk.get_ref(0)?.as_blob()?.as_chunks().0;
        let vectors = chunk.get_ref(1)?.as_blob()?.as_chunks().0;
        for (id, signs) in ids.iter().zip(vectors.chunks_exact(wanted.len())) {
            // An empty place has the id 0.
            if let id @ 1.. = i64::from_ne_bytes(*id) {
                best.add((signs.iter().zip(wanted).map(differences).sum(), id));
            }
        }
    }
    Ok(())
}

/// The distances and ids of the nearest passages so far.
struct Best {
    limit: usize,
    found: BinaryHeap<(u32, i64)>,
}

impl Best {
    #[inline]
    fn add(&mut self, passage: (u32, i64)) {
        if self.found.len() < self.limit {
            self.found.push(passage);
        } else if self
            .found
            .peek()
            .is_some_and(|farthest| passage.0 < farthest.0)
        {
            self.found.pop();
            self.found.push(passage);
        }
    }
}
