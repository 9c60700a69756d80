//! Changes single fields of the messages between two real sites. The fuzz target `sites` runs this too.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nexus_fs::MoveOptions;
use nexus_kernel::{Durability, Result};
use nexus_service_api::Entropy;
use prost::encoding::{decode_varint, encode_varint};

use super::sites::{Network, Running, TestSite, settle, write};

/// One pull takes this many bytes of the input.
pub(crate) const ROUND_BYTES: usize = 6;
const ROUNDS_MAX: usize = 16;
const NUMBERS: [u64; 10] = [
    0,
    1,
    2,
    3,
    4,
    1 << 21,
    1 << 40,
    u64::MAX >> 1,
    1 << 63,
    u64::MAX,
];
const TEXTS: [&str; 10] = [
    "",
    "/",
    "/d",
    "/d/f",
    "/d/f/x",
    "/link/x",
    "/../x",
    "a\0b",
    "stop",
    "owner@group:",
];

/// No changed number hits this origin.
const RESTARTED: u64 = 0x9e37_79b9_7f4a_7c15;

/// Gives a site a chosen origin. A changed number can hit a small one.
struct Origin(u64);

impl Entropy for Origin {
    fn fill(&self, bytes: &mut [u8]) {
        bytes.fill(self.0 as u8);
    }

    fn id(&self) -> u128 {
        self.0.into()
    }
}

/// Returns how many pulls failed. It panics if a site is damaged, or if the changes of the receiving site
/// no longer reach a third one that follows the advice of its error.
pub(crate) async fn check(input: &[u8]) -> usize {
    let network = Arc::new(Network::default());
    let start = async |mut site: TestSite, origin| {
        site.parts.entropy = Arc::new(Origin(origin));
        site.start().await
    };
    let new = async |origin| start(TestSite::new(&network).await, origin).await;
    let (a, b, mut c) = (new(1).await, new(2).await, new(3).await);
    a.write("/d/f", "1\n-\n2\n").await;
    settle(&[&a, &b]).await;
    let mut failures = 0;
    for round in input.as_chunks::<ROUND_BYTES>().0.iter().take(ROUNDS_MAX) {
        let [work, message, high, low, how, value] = *round;
        // An earlier round may have put something in the way.
        _ = change_files(&a, &b, work).await;
        // Most rounds change the first response, which has the most fields.
        let mut before = [1, 1, 1, 1, 1, 1, 0, 2, 2, 3, 3, 4, 5][usize::from(message) % 13];
        *network.rewrite.lock() = Some(Box::new(move |bytes| {
            before -= 1;
            match before {
                -1 => mutated(&bytes, u16::from_be_bytes([high, low]), [how, value]),
                _ => bytes,
            }
        }));
        failures += usize::from(b.pull(&a).await.is_err());
    }
    *network.rewrite.lock() = None;
    b.write("/afterwards", "text").await;
    let mut pulled = c.pull(&b).await;
    // For a limited time, b waits for changes that a page of rows has claimed.
    if advises(&pulled, "wait until it has finished") {
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(60)).await;
        tokio::time::resume();
        pulled = c.pull(&b).await;
    }
    // If b believes in changes that c never made, c cannot tell that from having been reset.
    if advises(&pulled, "restart this site's node") {
        drop(c.site);
        c = start(c.stopped, RESTARTED).await;
        pulled = c.pull(&b).await;
    }
    assert!(
        c.read("/afterwards").await.is_some(),
        "{pulled:?} after {input:?}"
    );
    for site in [a, b, c] {
        site.status().await;
        site.describe().await;
        site.verify().await;
    }
    failures
}

fn advises(pulled: &Result<bool>, advice: &str) -> bool {
    pulled
        .as_ref()
        .is_err_and(|error| error.message().contains(advice))
}

async fn change_files(a: &Running, b: &Running, work: u8) -> Result<()> {
    let text = format!("{work}\n-\n2\n");
    match work % 10 {
        0 => write(&b.files, "/d/f", "1\n-\nmerged\n").await?,
        1 => write(&b.files, "/d/f", "conflict").await?,
        2 => b.remove("/d").await?,
        3 => a.remove("/d").await?,
        4 => drop(a.files.rename("/d", "/e", MoveOptions::default()).await?),
        5 => drop(a.files.symlink("/d", "/link", Durability::Relaxed).await?),
        6 => a.write("/large", &("x".repeat(1 << 20) + &text)).await,
        7 => {
            let ino = a.files.stat("/d", nexus_fs::At::Latest).await?.ino.0;
            let roles = ["stop", "viewer@user:ann"].map(String::from);
            a.parts
                .shares
                .change_role_texts(a.files.context(), ino, &[], &roles)
                .await?;
        }
        8 => {
            a.site.engine.lock().await.start_units().await?;
            a.write("/db", &format!("SQLite format 3\0{text:496}"))
                .await;
            a.write("/db-wal", &text).await;
        }
        _ => {
            // The next pull must compare.
            a.write("/trimmed", &text).await;
            a.status().await;
            a.site.engine.lock().await.trim(&[], 0, false).await?;
        }
    }
    write(&a.files, "/d/f", &text).await
}

fn mutated(message: &[u8], field: u16, change: [u8; 2]) -> Bytes {
    let mut count = 0;
    rewritten(message, &mut count, usize::MAX, change);
    let chosen = usize::from(field) % count.max(1);
    rewritten(message, &mut 0, chosen, change).unwrap().into()
}

/// Copies a Protocol Buffers message, counts its fields at all depths, and changes the chosen one. Returns
/// `None` if the bytes are not a message.
fn rewritten(
    mut rest: &[u8],
    count: &mut usize,
    chosen: usize,
    change: [u8; 2],
) -> Option<Vec<u8>> {
    let (mut copy, value) = (Vec::new(), usize::from(change[1]));
    while !rest.is_empty() {
        let mut key = decode_varint(&mut rest)
            .ok()
            .filter(|it| (8..256).contains(it))?;
        let (mut number, mut bytes, mut times) = (0, Vec::new(), 1);
        match key & 7 {
            0 => number = decode_varint(&mut rest).ok()?,
            1 => number = u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?),
            2 => {
                let length = decode_varint(&mut rest).ok()? as usize;
                let (inner, before) = (rest.split_off(..length)?, *count);
                let nested = (length < 1 << 14).then(|| rewritten(inner, count, chosen, change));
                bytes = nested.flatten().unwrap_or_else(|| {
                    *count = before;
                    inner.to_vec()
                });
            }
            _ => return None,
        }
        match change[0] % 6 {
            _ if *count != chosen => {}
            0 => times = 0,
            1 => times = 2,
            2 => key = (key & 7) | ((1 + value as u64 % 15) << 3),
            3 => {
                number ^= 1 << (value % 64);
                let at = value % bytes.len().max(1);
                if let Some(byte) = bytes.get_mut(at) {
                    *byte ^= change[0];
                }
            }
            _ => {
                (number, bytes) = (
                    NUMBERS[value % NUMBERS.len()],
                    TEXTS[value % TEXTS.len()].into(),
                );
            }
        }
        *count += 1;
        for _ in 0..times {
            encode_varint(key, &mut copy);
            match key & 7 {
                0 => encode_varint(number, &mut copy),
                1 => copy.extend(number.to_le_bytes()),
                _ => {
                    encode_varint(bytes.len() as u64, &mut copy);
                    copy.extend(&bytes);
                }
            }
        }
    }
    Some(copy)
}
