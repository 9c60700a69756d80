//! Lists the credentials that work again after a whole node has been restored.

use nexus_fs::Zone;
use nexus_kernel::Result;
use nexus_services::identity::{Keys, People};
use nexus_services::links::valid_links;

use crate::storage::bare_parts;

pub(crate) const HEADING: &str = "these credentials work as they did at the time of the backup; end \
    those that you have ended since, with `nexus users offboard` or `nexus keys revoke`:";

/// Returns a line for each key, account, link and share of a zone that is not being served.
pub(crate) async fn valid_in(zone: &Zone, name: &str) -> Result<Vec<String>> {
    let people = People::new(Keys::open(bare_parts(zone, name)).await?, None)?;
    let mut all = people.valid_credentials();
    all.extend(valid_links(&people).await?);
    all.extend(nexus_app::valid_shares(&*zone.settings()).await?);
    Ok(all
        .iter()
        .map(|it| format!("  zone {name}: {}", it.escape_debug()))
        .collect())
}
