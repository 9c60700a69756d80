//! Cuts off each of the three sites of a strong zone in turn, beginning with its leader.

use std::path::Path;

use anyhow::Result;

use super::site::Site;
use crate::network;
use crate::shell::patiently;
use crate::sites::numbers;

/// Returns whether the majority always went on, and the site that was cut off neither read nor wrote.
pub(super) fn run(program: &Path, nodes: usize) -> Result<bool> {
    let sites = (1..=3)
        .map(|number| Site::start(program, number, nodes))
        .collect::<Result<Vec<_>>>()?;
    sites[0].run("zones create team --at /team")?;
    for site in &sites[1..] {
        let invitation = patiently(|| sites[0].run("zones share /team --replica"))?;
        let join = format!(
            "zones join {invitation} /team --replica --public-url {}",
            site.url()
        );
        patiently(|| site.run(&join))?;
    }
    patiently(|| sites[0].run("write /team/f first"))?;
    let mut is_correct = true;
    for cut in 0..3 {
        let [alone, writer, reader] = [0, 1, 2].map(|it| &sites[(cut + it) % 3]);
        for one in numbers(alone.number, nodes) {
            for other in numbers(writer.number, nodes).chain(numbers(reader.number, nodes)) {
                network::drop_packets(one, other, 100)?;
                network::drop_packets(other, one, 100)?;
            }
        }
        let text = format!("round{cut}");
        patiently(|| writer.run(&format!("write /team/f {text}")))?;
        let refuses =
            alone.run("cat /team/f").is_err() && alone.run("write /team/f alone").is_err();
        let goes_on = patiently(|| reader.run("cat /team/f"))? == text;
        (1..=3 * nodes).try_for_each(network::heal)?;
        let heals = patiently(|| alone.run("cat /team/f"))? == text;
        println!(
            "site {} cut off: it refuses: {refuses}; the others go on: {goes_on}; it catches up: {heals}",
            alone.number
        );
        is_correct &= refuses && goes_on && heals;
    }
    Ok(is_correct)
}
