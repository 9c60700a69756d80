//! Measures the S3 gateway: small objects against MinIO, large ones against REST, and listings against
//! those of a smaller bucket.

use std::io::{BufRead, BufReader, Read, Write};

use anyhow::{Result, ensure};

use super::put::LOADS;
use crate::http::{self, Connection};
use crate::load::{self, Store};
use crate::noise::noise;
use crate::report::{MIB, Report, Unit, size};
use crate::rounds::{alternate, timed};
use crate::servers::minio::Minio;
use crate::servers::nexus::Nexus;
use crate::signer::{BUCKET, Signer};
use crate::site::Site;

pub(super) fn small(site: &Site, report: &mut Report) -> Result<()> {
    let measure = |signer: &Signer| -> Result<[f64; 4]> {
        let mut rates = [0.0; 4];
        for (index, (clients, count)) in LOADS.into_iter().enumerate() {
            let count = site.options.shrunk(count).max(clients);
            let get = |i| signer.request("GET", &format!("/{clients}-{i}"), &[]);
            rates[index] = load::rate(signer, clients, count)?;
            rates[index + 2] = load::rate_of(signer, clients, count, &get)?;
        }
        Ok(rates)
    };
    let [ours, theirs] = alternate(
        site.options.rounds,
        [true, false],
        |is_nexus| match is_nexus {
            true => measure(&start(site)?.1),
            false => measure(&Minio::start(site)?.signer),
        },
    )?;
    for (index, method) in ["durable PUT", "durable PUT", "GET", "GET"]
        .iter()
        .enumerate()
    {
        let clients = LOADS[index % 2].0;
        let plural = if clients == 1 { "" } else { "s" };
        let what = format!("S3: {method} of 4 KiB, {clients} client{plural}");
        report.versus(&what, Unit::PerSecond, ours[index], "MinIO", theirs[index]);
    }
    Ok(())
}

pub(super) fn large(site: &Site, report: &mut Report) -> Result<()> {
    let content = noise(1, site.options.shrunk(1024) * MIB);
    let [s3, rest] = alternate(site.options.rounds, [true, false], |is_s3| {
        let (node, signer) = start(site)?;
        let (put, get) = match is_s3 {
            true => (
                signer.put("large", &content),
                signer.request("GET", "/large", &[]),
            ),
            false => (
                node.put("large", &content),
                node.request("GET", "large", &[]),
            ),
        };
        rustix::fs::sync();
        let written = timed(|| Connection::open(node.address)?.send(&put))?;
        let read = timed(|| download(&node, &get, &content))?;
        Ok([written, read].map(|seconds| content.len() as f64 / seconds))
    })?;
    for (index, method) in ["PUT", "GET"].iter().enumerate() {
        let what = format!("S3: {method} of {}", size(content.len()));
        report.versus(&what, Unit::BytesPerSecond, s3[index], "REST", rest[index]);
    }
    Ok(())
}

/// Lists pages that begin at evenly spread keys of one flat directory.
pub(super) fn list(site: &Site, report: &mut Report) -> Result<()> {
    const PAGES: usize = 31;
    let [many, few, page] = [1_000_000, 10_000, 1_000].map(|full| site.options.shrunk(full));
    let (large, small) = (filled(site, many)?, filled(site, few)?);
    let mut turn = 0;
    let subjects = [(&large, many), (&small, few)];
    let [[in_many], [in_few]] = alternate(PAGES as u32, subjects, |((node, signer), keys)| {
        let first = (keys - page) * (turn / 2) / PAGES;
        turn += 1;
        let query = format!("?list-type=2&max-keys={page}&start-after={first:07}");
        let request = signer.request("GET", &query, &[]);
        let (mut connection, mut body) = (Connection::open(node.address)?, Vec::new());
        let seconds = timed(|| connection.send(&request).map(|sent| body = sent))?;
        let listed = str::from_utf8(&body)?.matches("<Key>").count();
        ensure!(listed == page, "a page has {listed} keys instead of {page}");
        Ok([seconds])
    })?;
    let what = format!("S3: a page of {page} among {many} keys");
    report.versus(
        &what,
        Unit::Seconds,
        in_many,
        &format!("among {few} keys"),
        in_few,
    );
    Ok(())
}

fn start(site: &Site) -> Result<(Nexus, Signer)> {
    let node = Nexus::single(site)?;
    let signer = node.signer(site)?;
    Connection::open(node.address)?.send(&signer.request("PUT", "", &[]))?;
    Ok((node, signer))
}

/// Fills the bucket through REST, whose batches are much quicker than single requests.
fn filled(site: &Site, keys: usize) -> Result<(Nexus, Signer)> {
    const BATCH: usize = 2_000;
    let (node, _) = start(site)?;
    for first in (0..keys).step_by(BATCH) {
        let step = |i| format!(r#"{{"op":"write","path":"/{BUCKET}/{i:07}.bin","content":"x"}}"#);
        let steps: Vec<_> = (first..keys.min(first + BATCH)).map(step).collect();
        node.post("batch", &format!(r#"{{"steps":[{}]}}"#, steps.join(",")))?;
    }
    let signer = node.signer(site)?;
    Ok((node, signer))
}

/// Compares a download piece by piece, because collecting it would take longer than receiving it.
fn download(node: &Nexus, request: &[u8], expected: &[u8]) -> Result<()> {
    let mut stream = BufReader::new(http::connect(node.address)?);
    stream.get_mut().write_all(request)?;
    let mut head = String::new();
    while stream.read_line(&mut head)? > 2 {}
    ensure!(
        head.starts_with("HTTP/1.1 200"),
        "the download failed: {head}"
    );
    let mut piece = vec![0; MIB];
    for wanted in expected.chunks(MIB) {
        stream.read_exact(&mut piece)?;
        ensure!(piece == wanted, "the download differs from the upload");
    }
    Ok(())
}
