//! Keeps the local files that a pass removes or replaces. Each pass has a folder, whose name is its
//! time in milliseconds and, once the pass has ended, its size.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use nexus_service_api::{Clock, SystemClock};

const BYTES_MAX: u64 = 1 << 30;
const AGE_MAX_MILLIS: i64 = 30 * 24 * 3600 * 1000;
/// What each file and each pass counts for at least, so that their numbers are bounded too.
const FILE_BYTES_MIN: u64 = 4 << 10;
const PASS_BYTES_MIN: u64 = 256 << 10;

pub(crate) struct Trash {
    top: PathBuf,
    /// The time and the size of the present pass.
    open: Option<(i64, u64)>,
}

impl Trash {
    pub(super) const fn new(top: PathBuf) -> Self {
        Self { top, open: None }
    }

    /// Gives a file a second name in the trash. It keeps its first one, so that it can be replaced atomically.
    pub(super) fn keep(&mut self, path: &str, place: &Path, size: u64) -> io::Result<()> {
        let (time, bytes) = self
            .open
            .get_or_insert_with(|| (SystemClock.now().as_millis(), 0));
        *bytes += size.max(FILE_BYTES_MIN);
        let mut copy = self.top.join(time.to_string());
        copy.extend(path.split('/'));
        fs::create_dir_all(copy.parent().unwrap_or(&self.top))?;
        while copy.exists() {
            copy.as_mut_os_string().push("~");
        }
        fs::hard_link(place, &copy).or_else(|_| fs::copy(place, &copy).map(drop))
    }

    /// Ends a pass, and returns its folder if it has one. Older passes are deleted as the limits require.
    pub(super) fn close(&mut self) -> Option<PathBuf> {
        let (now, mut total) = self.open.take()?;
        let open = self.top.join(now.to_string());
        let closed = self.top.join(format!("{now}-{total}"));
        let own = match fs::rename(&open, &closed) {
            Ok(()) => closed,
            Err(_) => open,
        };
        let entries = fs::read_dir(&self.top).into_iter().flatten().flatten();
        let mut passes: Vec<_> = entries.filter_map(|entry| pass(entry.path())).collect();
        passes.sort_unstable();
        for (time, bytes, folder) in passes.into_iter().rev().filter(|it| it.2 != own) {
            total = total.saturating_add(bytes.max(PASS_BYTES_MIN));
            if total > BYTES_MAX || now.saturating_sub(time) > AGE_MAX_MILLIS {
                // The next pass tries again.
                let _ = fs::remove_dir_all(folder);
            }
        }
        Some(own)
    }
}

fn pass(folder: PathBuf) -> Option<(i64, u64, PathBuf)> {
    let name = folder.file_name()?.to_str()?;
    let (time, bytes) = name.split_once('-').unwrap_or((name, "0"));
    let (time, bytes) = (time.parse().ok()?, bytes.parse().ok()?);
    Some((time, bytes, folder))
}
