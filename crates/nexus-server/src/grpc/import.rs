//! `Archive/Import`: the archive of a zone, sent to a running node.

use futures::StreamExt;
use nexus_api::{ImportZone, RestoreReport};
use nexus_kernel::{Error, Result};
use nexus_proto::Wire;
use nexus_proto::v1::ImportRequest;
use nexus_proto::v1::import_request::Part;
use nexus_service_api::Context;
use tonic::Streaming;

use super::incoming::broken_off;
use crate::shared::Shared;

pub(super) async fn import(
    shared: &Shared,
    who: &Context,
    mut messages: Streaming<ImportRequest>,
) -> Result<RestoreReport> {
    let (backups, zones) = shared.backups(who).await?;
    let first = messages.message().await.map_err(broken_off)?;
    let Some(Part::Begin(begin)) = first.and_then(|first| first.part) else {
        return Err(Error::invalid(
            "the first message of an import names the zone",
        ));
    };
    let ask = ImportZone::from_message(begin)?;
    let archive = messages.map(|message| match message.map_err(broken_off)?.part {
        Some(Part::Data(data)) => Ok(data),
        _ => Err(Error::invalid(
            "only data follows the first message of an import",
        )),
    });
    let work = async {
        match (ask.check, ask.replace) {
            (true, true) => Err(Error::invalid(
                "a check replaces nothing; leave out `replace` or `check`",
            )),
            (true, false) => backups.check_archive(&ask.name, archive.boxed()).await,
            (false, _) => zones.import(who, ask, archive.boxed()).await,
        }
    };
    shared.until_closing(work).await
}
