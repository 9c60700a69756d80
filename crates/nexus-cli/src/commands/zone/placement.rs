//! The `nexus zones` commands that show and change which nodes of a cluster have each zone.

use std::collections::HashMap;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use nexus_api::{GetPlacement, MoveZone, Placement, ask};
use nexus_client::{Error, Result};

use crate::app::App;
use crate::format;

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("target").required(true), after_help = "\
The command returns when the move is complete. The zone then stays on those nodes until you use
--auto. `nexus zones placement` lists the nodes.

Examples:
  nexus zones move acme --to two:2027,three:2027
  nexus zones move acme --auto
  nexus zones move acme --to two:2027 --recover --confirm acme")]
pub(super) struct Move {
    /// The zone's name
    name: String,
    /// The ids or addresses of the nodes, separated by commas; the first becomes the leader
    #[arg(long, value_name = "NODE", group = "target", value_delimiter = ',')]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    to: Vec<String>,
    /// Let the balancer choose the zone's nodes again
    #[arg(long, group = "target", conflicts_with_all = ["recover", "confirm"])]
    auto: bool,
    /// Continue from the first node's replica after most replicas were permanently lost; changes
    /// that it lacks are lost
    #[arg(long)]
    recover: bool,
    /// The zone's name again, as confirmation of --recover
    #[arg(long, value_name = "NAME", requires = "recover")]
    confirm: Option<String>,
}

impl Move {
    pub(super) async fn run(self, app: &mut App) -> Result<()> {
        let request = self.request()?;
        let zone = app.client().await?.call(request).await?;
        app.out.show_each(&[zone], |zone, _| match self.auto {
            true => format!("the balancer now places {}", zone.name),
            false => format!("moved {} to {}", zone.name, self.to.join(",")),
        })
    }

    fn request(&self) -> Result<MoveZone> {
        if self.recover && self.confirm.as_ref() != Some(&self.name) {
            let message = "--recover permanently discards the changes that the first node's \
                 replica lacks; to confirm, repeat the zone's name with --confirm NAME";
            return Err(Error::invalid(message).with("zone", &self.name));
        }
        Ok(ask!(MoveZone {
            name: self.name.clone(),
            to: self.to.clone(),
            recover: self.recover
        }))
    }
}

pub(super) async fn show(app: &mut App) -> Result<()> {
    let placement = app.client().await?.call(GetPlacement::default()).await?;
    app.out.show_value(&placement, |_| text(&placement))
}

fn text(placement: &Placement) -> String {
    let mut parts = vec![node_table(placement), zone_table(placement)];
    if !placement.warnings.is_empty() {
        let warnings = placement.warnings.iter();
        parts.push(format::printable_lines(
            warnings.map(|it| format!("warning: {it}")),
        ));
    }
    parts.join("\n\n")
}

fn node_table(placement: &Placement) -> String {
    let headings = [
        "NODE", "ADDRESS", "DOMAIN", "VERSION", "STATE", "LEADS", "REPLICAS", "SIZE", "REQ/S",
    ];
    let rows = placement.nodes.iter().map(|node| {
        [
            node.id.clone(),
            node.address.clone(),
            node.domain.clone(),
            node.version.clone(),
            node.state.clone(),
            node.leads.to_string(),
            node.replicas.to_string(),
            format::size(node.bytes),
            node.requests_per_second.to_string(),
        ]
    });
    table(headings, rows)
}

fn zone_table(placement: &Placement) -> String {
    if placement.zones.is_empty() {
        return "there are no zones besides the root zone".to_owned();
    }
    let nodes = placement.nodes.iter();
    let known: HashMap<_, _> = nodes.map(|node| (&node.id, &node.address)).collect();
    // A node that has left the cluster has no address.
    let address = |id: &String| known.get(id).copied().unwrap_or(id).clone();
    let addresses = |ids: &[String]| ids.iter().map(address).collect::<Vec<_>>().join(",");
    let headings = [
        "ZONE",
        "LEADER",
        "REPLICAS",
        "SIZE",
        "REQ/S",
        "MOVING TO",
        "PINNED TO",
    ];
    let rows = placement.zones.iter().map(|zone| {
        [
            zone.name.clone(),
            address(&zone.leader),
            addresses(&zone.replicas),
            format::size(zone.bytes),
            zone.requests_per_second.to_string(),
            addresses(&zone.moving_to),
            addresses(&zone.pinned_to),
        ]
    });
    table(headings, rows)
}

/// Aligns rows below their headings. An empty cell is shown as a dash.
pub(super) fn table<const N: usize>(
    headings: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> String {
    let shown = |cell: String| match cell.is_empty() {
        true => "-".to_owned(),
        false => format::printable(&cell),
    };
    let mut all = vec![headings.map(str::to_owned)];
    all.extend(rows.map(|row| row.map(shown)));
    let widths: [usize; N] = std::array::from_fn(|column| {
        let lengths = all.iter().map(|row| row[column].chars().count());
        lengths.max().unwrap_or(0)
    });
    let lines = all.iter().map(|row| {
        let cells = row.iter().zip(widths);
        let cells: Vec<_> = cells
            .map(|(cell, width)| format!("{cell:width$}"))
            .collect();
        cells.join("  ").trim_end().to_owned()
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests;
