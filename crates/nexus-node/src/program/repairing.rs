//! Implements `nexus-node repair`, which salvages a damaged data folder into a new one.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use nexus_api::ROOT_ZONE;
use nexus_config::stores::{bare, bucket_of, has_usual_objects, record_store};
use nexus_host::{Repair, backups_for_repair};
use nexus_kernel::{Error, Result};
use nexus_platform::data_folder::repairing::RepairFolders;
use nexus_repair::{Finding, FindingKind};
use serde_json::json;

use super::{cli, print};
use crate::Config;
use crate::drivers::{self, zones};

/// The number of findings of one kind in one zone that are printed as text.
const SHOWN_MAX: u64 = 50;

pub(crate) async fn run(config: &Config, command: cli::Repair) -> Result<()> {
    let (config, salvage) = (&drivers::checked(config)?, drivers::salvage()?);
    let storage = &zones::storage(&of_new_folder(config, &command.into)?);
    let backups = backups_for_repair(storage, command.from.as_deref(), command.backup).await?;
    let folders = RepairFolders::open(&config.data, &command.into)?;
    let report = RefCell::new(Report::create(&command.into, command.json)?);
    let repair = Repair {
        damaged: &config.data,
        salvager: &|zone, folder, new| salvage(config, zone, folder, new),
        storage,
        former_bucket: config
            .objects_from
            .clone()
            .filter(|uri| uri.scheme() != "local"),
        backups,
        keeps_access: command.keep_access,
        report: &|finding| report.borrow_mut().add(&finding),
    };
    let zones = repair.run().await?;
    let mut report = report.borrow_mut();
    for detail in advice(config) {
        report.add(&Finding {
            zone: ROOT_ZONE,
            kind: FindingKind::Note,
            path: None,
            detail,
        })?;
    }
    report
        .file
        .flush()
        .and_then(|()| report.file.get_ref().sync_all())
        .map_err(unwritable)?;
    folders.finish()?;
    report.summarise(zones)
}

/// Returns the settings with which all local stores are in the new folder.
fn of_new_folder(config: &Config, folder: &Path) -> Result<Config> {
    let stores = &config.stores;
    if stores.metastore.scheme() != "redb" || !has_usual_objects(config) || config.read_only {
        return Err(Error::unsupported(
            "a repair needs a single node with its metastore in a redb file, durable contents and \
             no `read_only`; for other stores, use `nexus-node restore`",
        ));
    }
    let mut new = config.clone();
    (new.data, new.stores.metastore) = (folder.into(), bare("redb"));
    if bucket_of(config).is_none() {
        new.stores.objects = bare("local");
    }
    (new.record_store, new.objects_from) = (Some(bare("none")), None);
    (new.object_cache.folder, new.object_cache.adopts) = (None, true);
    new.keeps_adopted = true;
    Ok(new)
}

/// Returns what the operator must do about stores outside the data folder.
fn advice(config: &Config) -> impl Iterator<Item = &'static str> {
    let has_bucket = bucket_of(config).is_some();
    let all = [
        (
            !config.stores.metastore.rest().is_empty(),
            "the metastore is in the new folder; remove the `metastore` setting",
        ),
        (
            !has_bucket && !config.stores.objects.rest().is_empty(),
            "the contents are in the new folder; remove the `object_store` setting",
        ),
        (
            config.objects_from.is_some(),
            "all contents have moved; remove the `object_store_from` setting",
        ),
        (
            has_bucket && config.object_cache.folder.is_some(),
            "give the new node an empty folder for the bucket's cache",
        ),
        (
            has_bucket,
            "the new folder has taken over the bucket, whose contents are protected from gc and \
             erase until you start once with --set object_keep_adopted=false",
        ),
        (
            !record_store(config).rest().is_empty(),
            "the SQL tables are outside the data folder; run `nexus records rebuild`",
        ),
    ];
    all.into_iter()
        .filter_map(|(applies, text)| applies.then_some(text))
}

/// Writes the findings to standard output, and to a file in the new folder.
struct Report {
    path: PathBuf,
    file: BufWriter<File>,
    is_json: bool,
    counts: BTreeMap<(String, FindingKind), u64>,
}

impl Report {
    fn create(folder: &Path, is_json: bool) -> Result<Self> {
        let path = folder.join("repair-report.jsonl");
        Ok(Self {
            file: BufWriter::new(File::create_new(&path).map_err(unwritable)?),
            path,
            is_json,
            counts: BTreeMap::new(),
        })
    }

    fn add(&mut self, finding: &Finding<'_>) -> Result<()> {
        let line = format!("{}\n", json!(finding));
        self.file.write_all(line.as_bytes()).map_err(unwritable)?;
        let (zone, kind) = (finding.zone, finding.kind);
        let count = self.counts.entry((zone.into(), kind)).or_default();
        *count += 1;
        let text = match finding.path {
            _ if self.is_json => return print(&line),
            _ if *count > SHOWN_MAX && kind != FindingKind::Access => match *count - SHOWN_MAX {
                1 => format!("more in {}", self.path.display()),
                _ => return Ok(()),
            },
            Some(path) => format!("{path}: {}", finding.detail),
            None => finding.detail.into(),
        };
        let text = text.replace(char::is_control, "\u{fffd}");
        print(&format!("{zone}  {:<11}  {text}\n", kind.as_str()))
    }

    fn summarise(&self, zones: usize) -> Result<()> {
        let mut totals = BTreeMap::<_, u64>::new();
        for ((_, kind), count) in &self.counts {
            *totals.entry(kind.as_str()).or_default() += count;
        }
        totals.remove(FindingKind::Note.as_str());
        if self.is_json {
            print(&format!(
                "{}\n",
                json!({"kind": "finished", "zones": zones, "findings": totals})
            ))?;
        } else if totals.is_empty() {
            print(&format!(
                "nothing was lost; start a node on the new folder (zones: {zones})\n"
            ))?;
        }
        if totals.is_empty() {
            return Ok(());
        }
        let losses = Error::corrupt(
            "the repair finished and a node can be started on the new folder, but read the report first",
        );
        let losses = losses.with("report", self.path.display());
        Err(totals
            .into_iter()
            .fold(losses, |error, (kind, count)| error.with(kind, count)))
    }
}

fn unwritable(cause: io::Error) -> Error {
    Error::unavailable("cannot write the repair's report; check the new folder's disk")
        .with("cause", cause)
}
