//! Compresses the assets below `web/`, and writes the table that embeds them.

use std::hash::{DefaultHasher, Hasher};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::{env, fs};

use flate2::Compression;
use flate2::write::GzEncoder;

fn main() -> io::Result<()> {
    writeln!(io::stdout().lock(), "cargo::rerun-if-changed=web")?;
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    let mut assets = Vec::new();
    collect("", &mut assets)?;
    assets.sort_unstable();
    let mut table = String::from("&[\n");
    for (index, (name, media_type)) in assets.iter().enumerate() {
        let content = fs::read(Path::new("web").join(name))?;
        let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
        gzip.write_all(&content)?;
        fs::write(out.join(format!("{index}.gz")), gzip.finish()?)?;
        let mut hasher = DefaultHasher::new();
        hasher.write(&content);
        let etag = format!("W/\"{:016x}\"", hasher.finish());
        table += &format!(
            "Asset {{ name: {name:?}, media_type: {media_type:?}, etag: {etag:?}, \
             gzip: include_bytes!(\"{index}.gz\") }},\n"
        );
    }
    fs::write(out.join("assets.rs"), table + "]")
}

/// Adds the name and media type of each asset below a folder of `web/`.
fn collect(folder: &str, assets: &mut Vec<(String, &'static str)>) -> io::Result<()> {
    for entry in fs::read_dir(Path::new("web").join(folder))? {
        let entry = entry?;
        let name = format!("{folder}{}", entry.file_name().display());
        if entry.file_type()?.is_dir() {
            collect(&format!("{name}/"), assets)?;
        } else if let Some(media_type) = media_type(&name) {
            assets.push((name, media_type));
        }
    }
    Ok(())
}

fn media_type(name: &str) -> Option<&'static str> {
    match name.rsplit_once('.')?.1 {
        "js" => Some("text/javascript; charset=utf-8"),
        "css" => Some("text/css; charset=utf-8"),
        "svg" => Some("image/svg+xml"),
        "txt" => Some("text/plain; charset=utf-8"),
        _ => None,
    }
}
