//! What the text of a setting means. Each error says what would be right.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use nexus_fs::HashAlgorithm;
use nexus_platform::logging::LogFormat;
use nexus_service_api::{Rights, parse_actor};
use tracing_subscriber::filter::{LevelFilter, Targets};

use super::StoreUri;

pub(super) type Parsed<T> = Result<T, &'static str>;

/// A value with its metadata has to fit into one metastore value with room to spare.
const INLINE_BYTES_MAX: usize = 64 << 10;

pub(super) fn path(text: &str) -> Parsed<PathBuf> {
    maybe_path(text)?.ok_or("name a folder")
}

/// None for an empty text.
pub(super) fn maybe_path(text: &str) -> Parsed<Option<PathBuf>> {
    Ok((!text.is_empty()).then(|| text.into()))
}

/// None for an empty text.
pub(super) fn maybe_store(text: &str) -> Parsed<Option<StoreUri>> {
    let store = Some(text).filter(|text| !text.is_empty());
    store.map(str::parse).transpose()
}

/// The two that need no place go without a colon, too.
pub(super) fn cache_store(text: &str) -> Parsed<StoreUri> {
    match text {
        "memory" | "none" => format!("{text}:").parse(),
        _ => text
            .parse()
            .map_err(|_| "write memory, none or an address like redis://127.0.0.1:6379"),
    }
}

/// None where the node is to choose.
pub(super) fn record_store(text: &str) -> Parsed<Option<StoreUri>> {
    let uri = match text {
        "auto" => return Ok(None),
        "sqlite" | "none" => format!("{text}:").parse(),
        _ => text.parse(),
    };
    uri.map(Some).map_err(
        |_| "write auto, none, sqlite:FILE or an address like postgresql://nexus@127.0.0.1/nexus",
    )
}

/// None for an empty text.
pub(super) fn maybe_actor(text: &str) -> Parsed<Option<Arc<str>>> {
    if text.is_empty() {
        return Ok(None);
    }
    parse_actor(text).map(Some).map_err(
        |_| "write user:ID or agent:ID, of up to 128 bytes, without spaces and control characters",
    )
}

pub(super) fn address(text: &str) -> Parsed<SocketAddr> {
    let wanted = "write an address and a port, like 127.0.0.1:2026 or [::1]:2026";
    if let Some(port) = text.strip_prefix("localhost:") {
        let port = port.parse().map_err(|_| wanted)?;
        return Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    }
    text.parse().map_err(|_| wanted)
}

pub(super) fn maybe_url(text: &str) -> Parsed<Option<String>> {
    match text.split_once("://") {
        None if text.is_empty() => Ok(None),
        Some(("http" | "https", host)) if !host.is_empty() => {
            Ok(Some(text.trim_end_matches('/').to_owned()))
        }
        _ => Err("write a URL like https://nexus.example.org"),
    }
}

/// As browsers write them: in lower case, and without a path.
pub(super) fn origins(text: &str) -> Parsed<Vec<String>> {
    let origin = |word: String| match word.trim_end_matches('/').split_once("://") {
        Some((scheme, host)) if !host.is_empty() && !host.contains(['/', '*']) => {
            Ok(format!("{scheme}://{host}").to_ascii_lowercase())
        }
        _ => Err("write each origin like https://app.example or http://localhost:5173"),
    };
    words(text)?.into_iter().map(origin).collect()
}

pub(super) fn boolean(text: &str) -> Parsed<bool> {
    match text {
        "true" | "1" | "yes" => Ok(true),
        "false" | "0" | "no" => Ok(false),
        _ => Err("write true or false"),
    }
}

/// The least that somebody must have; none if nobody may.
pub(super) fn least_rights(text: &str) -> Parsed<Option<Rights>> {
    match text {
        "nobody" => Ok(None),
        "admins" => Ok(Some(Rights::Admin)),
        "writers" => Ok(Some(Rights::ReadWrite)),
        _ => Err("write nobody, admins or writers"),
    }
}

/// A setting with two values: true for `yes`, false for `no`.
pub(super) fn either(yes: &'static str, no: &'static str) -> impl Fn(&str) -> Result<bool, String> {
    move |text| match text == yes || text == no {
        true => Ok(text == yes),
        false => Err(format!("write {yes} or {no}")),
    }
}

pub(super) fn bytes(text: &str) -> Parsed<u64> {
    const UNITS: [(&str, u64); 4] = [
        ("KiB", 1 << 10),
        ("MiB", 1 << 20),
        ("GiB", 1 << 30),
        ("B", 1),
    ];
    scaled(text, &UNITS, 1).ok_or("write a size like 64MiB: a whole number of B, KiB, MiB or GiB")
}

/// A folder, if one is named, and a size.
pub(super) fn cache(text: &str) -> Parsed<(Option<PathBuf>, u64)> {
    let wanted = "write a folder and a size like local:/srv/cache,10GiB, or local:,10GiB";
    let (folder, size) = text
        .strip_prefix("local:")
        .and_then(|rest| rest.rsplit_once(','))
        .ok_or(wanted)?;
    Ok((maybe_path(folder)?, bytes(size).map_err(|_| wanted)?))
}

/// Separated by commas.
pub(super) fn words(text: &str) -> Parsed<Vec<String>> {
    let words = text.split(',').map(str::trim);
    Ok(words
        .filter(|word| !word.is_empty())
        .map(str::to_owned)
        .collect())
}

/// Memory to work with.
pub(super) fn memory(text: &str) -> Parsed<usize> {
    match usize::try_from(bytes(text)?) {
        Ok(bytes) if bytes >= 1 << 20 => Ok(bytes),
        _ => Err("less than 1MiB is too little to work with"),
    }
}

pub(super) fn some<T: FromStr + PartialOrd + From<u8>>(text: &str) -> Parsed<T> {
    let count = text.parse().ok().filter(|count| *count >= T::from(1));
    count.ok_or("write a whole number from 1 on")
}

pub(super) fn count(text: &str) -> Parsed<u32> {
    text.parse().map_err(|_| "write a whole number")
}

pub(super) fn inline_bytes(text: &str) -> Parsed<usize> {
    match usize::try_from(bytes(text)?) {
        Ok(bytes) if bytes <= INLINE_BYTES_MAX => Ok(bytes),
        _ => Err("at most 64KiB can lie beside the metadata"),
    }
}

pub(super) fn duration(text: &str) -> Parsed<Duration> {
    const UNITS: [(&str, u64); 3] = [("ms", 1), ("s", 1_000), ("m", 60_000)];
    let wanted = "write a time like 10s: a whole number of ms, s or m";
    // A bare number would leave the unit to guess.
    if text.ends_with(|c: char| c.is_ascii_digit()) {
        return Err(wanted);
    }
    scaled(text, &UNITS, 1)
        .map(Duration::from_millis)
        .ok_or(wanted)
}

/// A time that is not nothing.
pub(crate) fn some_time(text: &str) -> Parsed<Duration> {
    match duration(text)? {
        time if time >= Duration::from_secs(1) => Ok(time),
        _ => Err("less than 1s is too short"),
    }
}

/// Between two runs of something that goes on for ever.
pub(super) fn interval(text: &str) -> Parsed<Duration> {
    const UNITS: [(&str, u64); 3] = [("s", 1), ("m", 60), ("h", 60 * 60)];
    let bounds = Duration::from_secs(1)..=Duration::from_secs(24 * 60 * 60);
    let time = scaled(text, &UNITS, 0).map(Duration::from_secs);
    time.filter(|time| bounds.contains(time))
        .ok_or("write a time from 1s to 24h: a whole number of s, m or h")
}

/// None for `off`.
pub(super) fn maybe_interval(text: &str) -> Parsed<Option<Duration>> {
    match text {
        "off" => Ok(None),
        _ => interval(text)
            .map(Some)
            .or(Err("write off, or a time from 1s to 24h like 5m")),
    }
}

pub(super) fn hash(text: &str) -> Parsed<HashAlgorithm> {
    match text {
        "blake3" => Ok(HashAlgorithm::Blake3),
        "sha256" => Ok(HashAlgorithm::Sha256),
        _ => Err("the hash is blake3 or sha256"),
    }
}

/// Levels, for everything or as `part=level`, separated by commas. A lone word that is no
/// level is a slip, though the filter would take it for a part.
pub(super) fn log_levels(text: &str) -> Parsed<Targets> {
    let wanted =
        "write off, error, warn, info, debug or trace, or also by part: info,nexus_fs=debug";
    let level = |item: &str| {
        let level = item.rsplit_once('=').map_or(item, |(_, level)| level);
        !level.is_empty() && level.parse::<LevelFilter>().is_ok()
    };
    if !text.split(',').all(level) {
        return Err(wanted);
    }
    text.parse().map_err(|_| wanted)
}

pub(super) fn log_format(text: &str) -> Parsed<LogFormat> {
    match text {
        "auto" => Ok(LogFormat::Auto),
        "text" => Ok(LogFormat::Text),
        "json" => Ok(LogFormat::Json),
        _ => Err("the format is auto, text or json"),
    }
}

/// A whole number and one of `units`; without a unit, of `plain`.
fn scaled(text: &str, units: &[(&str, u64)], plain: u64) -> Option<u64> {
    let digits = text.trim_end_matches(|c: char| !c.is_ascii_digit());
    let unit = text[digits.len()..].trim();
    let factor = match unit {
        "" => plain,
        _ => units.iter().find(|(name, _)| *name == unit)?.1,
    };
    digits.parse::<u64>().ok()?.checked_mul(factor)
}
