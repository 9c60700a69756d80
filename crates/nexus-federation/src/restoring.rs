//! Prepares the sites and peers of a zone whose whole node was restored.

use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::{Context, Expect, Settings};
use nexus_services::register::Register;

use crate::incarnations::SETTING;
use crate::records::{PeerKey, PeerRecord};
use crate::sites::group::Group;

/// Ends the zone's incarnation, so that no site or peer mistakes the restored node for the original.
/// A copy also forgets its sites. Returns a description of each connection to a site or peer.
///
/// # Errors
///
/// Any error from the zone's storage.
#[compile_once]
pub async fn prepare_restored(zone: &dyn Settings, is_copy: bool) -> Result<Vec<String>> {
    if zone.get(SETTING).await?.is_some() {
        zone.put(SETTING, None, Expect::Any).await?;
    }
    let (groups, mut found) = (Register::<Group>::open(zone).await?, Vec::new());
    for (name, group) in groups.all().iter() {
        if group.has(group.own) && group.is_shared() {
            let note = match group.is_voting && !is_copy {
                true => ", which is strong or async and must be joined again",
                false => "",
            };
            found.push(format!(
                "the site {} of the zone {name}{note}",
                group.name(group.own)
            ));
        }
        if is_copy {
            groups.remove(&Context::system(), name).await?;
        }
    }
    let peers = Register::<PeerRecord>::open(zone).await?.all();
    found.extend(
        peers
            .keys()
            .map(|name| format!("the mounts from the peer {name}")),
    );
    let guests = Register::<PeerKey>::open(zone).await?.all();
    found.extend(
        guests
            .keys()
            .map(|name| format!("the shares with the peer {name}")),
    );
    Ok(found)
}
