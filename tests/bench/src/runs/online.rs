//! Benchmarks runs that use the network, against a web server in this process.

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use serde_json::json;

use super::shell::Shell;
use super::{Bench, in_turns, timed};
use crate::report::time;

const PACKAGES: usize = 100;
const FILES_OF_PACKAGE: usize = 100;
const DOWNLOAD_MIB: usize = 1_024;
const CONNECTIONS: u32 = 500;

/// Serves the files in a folder, and zeros as `/large`. Returns the port.
fn serve(folder: PathBuf) -> Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let port = listener.local_addr()?.port();
    std::thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            let folder = folder.clone();
            std::thread::spawn(move || answer(&connection, &folder));
        }
    });
    Ok(port)
}

fn answer(mut connection: &TcpStream, folder: &Path) -> io::Result<()> {
    let lines = BufReader::new(connection).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let name = head
        .first()
        .and_then(|line| line.split([' ', '/', '?']).nth(2));
    let (piece, count) = match name.unwrap_or_default() {
        "large" => (vec![0; 1 << 20], DOWNLOAD_MIB),
        name => (fs::read(folder.join(name)).unwrap_or_default(), 1),
    };
    let length = piece.len() * count;
    let head = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n");
    connection.set_nodelay(true)?;
    connection.write_all(head.as_bytes())?;
    (0..count).try_for_each(|_| connection.write_all(&piece))
}

impl Bench<'_> {
    /// Creates a registry of packages, and returns its port.
    fn registry(&self) -> Result<u16> {
        let (registry, package) = (self.top.join("registry"), self.top.join("package"));
        [&registry, &package]
            .into_iter()
            .try_for_each(fs::create_dir)?;
        let port = serve(registry.clone())?;
        for name in (0..PACKAGES).map(|number| format!("p{number}")) {
            for file in 1..FILES_OF_PACKAGE {
                let text = format!("exports.{name} = {file};\n").repeat(100);
                fs::write(package.join(format!("{file}.js")), text)?;
            }
            let mut version = json!({"name": name, "version": "1.0.0"});
            fs::write(package.join("package.json"), version.to_string())?;
            let archive = format!("registry/{name}.tgz");
            timed(
                Command::new("tar")
                    .args(["czf", &archive, "package"])
                    .current_dir(&self.top),
            )?;
            version["dist"] = json!({"tarball": format!("http://127.0.0.1:{port}/{name}.tgz")});
            let listing = json!({"name": name, "dist-tags": {"latest": "1.0.0"}, "versions": {"1.0.0": version}});
            fs::write(registry.join(name), listing.to_string())?;
        }
        Ok(port)
    }

    pub(super) fn npm(&mut self) -> Result<()> {
        let (port, project) = (
            self.registry()?,
            self.project("npm", 0, "", |_| String::new())?,
        );
        let mut shells = self.three(&project, "npm")?;
        let install = format!(
            "npm install --no-audit --no-fund --no-update-notifier --cache cache --registry http://127.0.0.1:{port} \
             $(seq -f p%g 0 {})",
            PACKAGES - 1
        );
        let fresh = "rm -rf cache node_modules package-lock.json; echo {} > package.json";
        let times = in_turns(&mut shells, 3, fresh, &install)?;
        self.beside_disk("npm install of 10,000 files", times, Some(1.5));
        Ok(())
    }

    pub(super) fn network(&mut self) -> Result<()> {
        let project = self.project("network", 0, "", |_| String::new())?;
        let host = format!("127.0.0.1:{}", serve(project.clone())?);
        let arguments = ["exec", "-q", "network", "--allow-host", &host, "--", "sh"];
        let mut shells = [
            Shell::start(&mut self.nexus(&project, &arguments))?,
            Shell::start(&mut Command::new("sh"))?,
        ];
        let [ours, outside] = in_turns(
            &mut shells,
            5,
            "true",
            &format!("curl -fsS http://{host}/large"),
        )?;
        let ratio = outside.div_duration_f64(ours);
        let baseline = format!("outside {}", time(outside));
        self.report.row(
            "download of 1 GiB through the network rules",
            time(ours),
            baseline,
            Some(ratio),
            ">= 0.8",
            ratio >= 0.8,
        );
        let many = format!("curl -fsS 'http://{host}/none?[1-{CONNECTIONS}]'");
        let [ours, outside] =
            in_turns(&mut shells, 5, "true", &many)?.map(|took| took / CONNECTIONS);
        let baseline = format!("a connection outside {}", time(outside));
        self.within(
            "time added to a connection".into(),
            ours.saturating_sub(outside),
            baseline,
            Duration::from_millis(2),
        );
        Ok(())
    }
}
