//! A thinly provisioned test disk, which reports more space than it has, so that writeback can be
//! made to fail.

use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Instant;

use nexus_tests::{WAIT_MAX, run};
use rustix::io::Errno;
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};
use tempfile::TempDir;

const BLOCK_BYTES: usize = 4096;

/// An ext4 filesystem on a loop device, whose image is stored in a smaller tmpfs.
pub(super) struct ThinDisk {
    folder: TempDir,
    device: String,
}

impl ThinDisk {
    pub(super) fn new() -> Self {
        Self::promising(400 << 20)
    }

    pub(super) fn promising(bytes: u64) -> Self {
        let folder = TempDir::new().expect("there is room for a folder");
        let (room, image) = (folder.path().join("room"), folder.path().join("room/image"));
        fs::create_dir(&room).expect("the folder is ours");
        fs::create_dir(folder.path().join("disk")).expect("the folder is ours");
        mount("room", &room, "tmpfs", MountFlags::empty(), c"size=200m")
            .expect("these tests run as root");
        let file = File::create_new(&image).expect("it is empty");
        file.set_len(bytes).expect("it takes no room yet");
        // Pack the ext4 metadata together, and prevent anything from releasing space during the
        // test. Inode tables that are zeroed lazily, after mounting, would become holes in the
        // image.
        let layout = "packed_meta_blocks=1,nodiscard,lazy_itable_init=0";
        run(Command::new("mkfs.ext4")
            .args(["-q", "-b", "4096", "-J", "size=8", "-E", layout])
            .arg(&image));
        give_room_to_metadata(&image, bytes);
        let device = run(Command::new("losetup")
            .args(["--find", "--show"])
            .arg(&image));
        let device = device.trim().to_owned();
        let disk = Self { folder, device };
        disk.mount();
        disk
    }

    /// Where files are on it.
    pub(super) fn files(&self) -> PathBuf {
        self.folder.path().join("disk")
    }

    /// From now on what is new finds no room when it is written back. What was written before is
    /// on the disk.
    pub(super) fn fill(&self) {
        let files = File::open(self.files()).expect("it is mounted");
        rustix::fs::syncfs(files).expect("there is room");
        let mut ballast = File::create(self.ballast()).expect("there is room");
        for piece in [1 << 16, BLOCK_BYTES] {
            while ballast.write_all(&vec![1; piece]).is_ok() {}
        }
    }

    /// There is room again.
    pub(super) fn free(&self) {
        fs::remove_file(self.ballast()).expect("the disk was full");
    }

    /// As a restart of the machine does: what is read from now on is what the disk holds. Nobody may
    /// have a file open there.
    pub(super) fn remount(&self) {
        self.unmount().expect("no file is open");
        self.mount();
    }

    fn ballast(&self) -> PathBuf {
        self.folder.path().join("room/ballast")
    }

    fn mount(&self) {
        let device = Path::new(&self.device);
        mount(device, self.files(), "ext4", MountFlags::empty(), None).expect("it is an ext4");
    }

    fn unmount(&self) -> io::Result<()> {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            match unmount(self.files(), UnmountFlags::empty()) {
                // A program that another test starts has our files open for a moment.
                Err(Errno::BUSY) if Instant::now() < deadline => thread::yield_now(),
                unmounted => return Ok(unmounted?),
            }
        }
    }
}

impl Drop for ThinDisk {
    fn drop(&mut self) {
        // A test that failed may have left files open, and the disk full.
        let _ = unmount(self.files(), UnmountFlags::DETACH);
        let mut release = Command::new("losetup");
        let _ = release.arg("--detach").arg(&self.device).status();
        let _ = unmount(self.folder.path().join("room"), UnmountFlags::DETACH);
    }
}

/// Writes every block that is ext4's own, so that a full disk fails the files on it and not ext4.
fn give_room_to_metadata(image: &Path, bytes: u64) {
    let file = File::options().read(true).write(true).open(image);
    let file = file.expect("it was just made");
    let mut block = vec![0; BLOCK_BYTES];
    let free = free_blocks(&run(Command::new("dumpe2fs").arg(image)));
    let starts = [0].into_iter().chain(free.iter().map(|free| free.end));
    let ends = free.iter().map(|free| free.start);
    let used = starts.zip(ends.chain([bytes / BLOCK_BYTES as u64]));
    for number in used.flat_map(|(start, end)| start..end) {
        let offset = number * BLOCK_BYTES as u64;
        file.read_exact_at(&mut block, offset).expect("it is there");
        file.write_all_at(&block, offset).expect("there is room");
    }
}

/// The blocks in lines such as `  Free blocks: 12-90, 95`, in ascending order.
fn free_blocks(description: &str) -> Vec<Range<u64>> {
    let lines = description.lines();
    // The line without indentation has their count.
    let lists = lines.filter_map(|line| line.strip_prefix("  Free blocks:"));
    let ranges = lists.flat_map(|list| list.split(',')).map(str::trim);
    let block = |number: &str| number.parse::<u64>().expect("dumpe2fs prints numbers");
    let blocks = ranges.filter(|range| !range.is_empty()).map(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        block(first)..block(last) + 1
    });
    blocks.collect()
}
