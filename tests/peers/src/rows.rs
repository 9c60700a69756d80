//! The groups of rows of the table.

mod audit;
mod backup;
mod change;
mod disk;
mod folder;
mod git;
mod large;
mod mounts;
mod put;
mod s3;
mod small;
mod work;

use anyhow::Result;

use crate::options::Group;
use crate::report::Report;
use crate::site::Site;

pub(crate) fn measure(group: Group, site: &Site, report: &mut Report) -> Result<()> {
    let measure = match group {
        Group::Git => git::measure,
        Group::Small => small::measure,
        Group::Work => work::measure,
        Group::Large => large::measure,
        Group::Buffers => large::buffers,
        Group::Put => put::single,
        Group::Cluster => put::cluster,
        Group::S3Small => s3::small,
        Group::S3Large => s3::large,
        Group::S3List => s3::list,
        Group::Disk => disk::measure,
        Group::Change => change::measure,
        Group::Backup => backup::measure,
        Group::Audit => audit::measure,
        Group::Folder => folder::measure,
    };
    measure(site, report)
}
