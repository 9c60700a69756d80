//! Runs the real code for mount, unmount, split and destroy with a crash before each of its commits,
//! and with every request doubled, and checks the invariants after each restart.

use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use nexus_api::{MountZone, ROOT_ZONE, SplitZone, UnmountZone, ask};
use nexus_fs::{At, MkdirOptions, RemoveOptions, WriteOptions};
use nexus_kernel::Result;
use nexus_service_api::Context;

use crate::Node;
use crate::records::Target;

use node::{Disk, ModelNode};

mod members;
mod network;
mod node;

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Mounts a zone at a path of the root zone's tree.
    Mount(&'static str, &'static str),
    Unmount(&'static str),
    /// Removes a directory with the mount points in it.
    Remove(&'static str),
    Split,
    Destroy(&'static str),
    Reconcile,
}

/// The steps that are tried on the tree that [`begin`] builds.
const STEPS: [Step; 10] = [
    Step::Mount("b", "/second"),
    Step::Mount("b", "/company/a/b"),
    Step::Mount("a", "/spare/a"),
    Step::Unmount("/company/a"),
    Step::Unmount("/spare"),
    Step::Remove("/company"),
    Step::Split,
    Step::Destroy("a"),
    Step::Destroy("b"),
    Step::Reconcile,
];

impl Step {
    fn run(self, node: &Arc<ModelNode>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let (root, who) = (node.zone(ROOT_ZONE).await, Context::system());
            match self {
                Self::Mount(source, path) => {
                    let (source, path) = (source.to_owned(), path.to_owned());
                    root.mount(who, ask!(MountZone { source, path }))
                        .await
                        .map(drop)
                }
                Self::Unmount(path) => {
                    let path = path.to_owned();
                    root.unmount(who, ask!(UnmountZone { path }))
                        .await
                        .map(drop)
                }
                Self::Remove(path) => {
                    let options = RemoveOptions {
                        recursive: true,
                        ..RemoveOptions::default()
                    };
                    root.state.files(&who).remove(path, options).await?;
                    root.release_removed_mounts().await;
                    Ok(())
                }
                Self::Split => {
                    let path = "/team".to_owned();
                    root.split(who, ask!(SplitZone { path })).await.map(drop)
                }
                Self::Destroy(name) => node.destroy_zone(name).await,
                Self::Reconcile => root.reconcile(&who).await.map(drop),
            }
        })
    }
}

/// Builds a tree with the zone `a` at `/company/a`, `b` at `/spare`, and a file in `/team`.
async fn begin(disk: &Disk) -> Arc<ModelNode> {
    let node = ModelNode::start(disk).await;
    for (name, path) in [("a", "/company/a"), ("b", "/spare")] {
        node.create_zone(name, None).await.unwrap();
        Step::Mount(name, path).run(&node).await.unwrap();
    }
    let files = node.zone(ROOT_ZONE).await.state.files(&Context::system());
    files.mkdir("/team", MkdirOptions::default()).await.unwrap();
    files
        .write("/team/f", "kept".into(), WriteOptions::default())
        .await
        .unwrap();
    node
}

/// Follows every mount below a zone, checks that each leads somewhere, and returns their number.
fn walk<'a>(
    node: &'a ModelNode,
    name: String,
    above: Vec<String>,
    case: &'a str,
) -> BoxFuture<'a, usize> {
    Box::pin(async move {
        assert!(!above.contains(&name), "{case}: a cycle through {above:?}");
        let state = node.zone(&name).await.state;
        let files = state.files(&Context::system());
        let (_, points) = files.mounts_below("/", At::Latest).await.unwrap();
        // A mount point whose row is marked as ended is being removed, and cannot be entered.
        let mounts: Vec<_> = points
            .iter()
            .filter_map(|point| {
                let row = state.mounts.get(&point.ino.0.to_string());
                let row = row.unwrap_or_else(|| panic!("{case}: {} has no row", point.path));
                (!row.is_ended).then_some(row)
            })
            .collect();
        for mount in &mounts {
            let Target::Zone(target) = &mount.target else {
                unreachable!()
            };
            assert!(
                node.all_names().contains(target),
                "{case}: {target} was destroyed"
            );
            let reference = node
                .zone(target)
                .await
                .state
                .references
                .get(&mount.reference);
            assert!(reference.is_some(), "{case}: {target} lost a reference");
            walk(
                node,
                target.clone(),
                [&above[..], std::slice::from_ref(&name)].concat(),
                case,
            )
            .await;
        }
        mounts.len()
    })
}

async fn count_mounts(node: &ModelNode, case: &str) -> usize {
    let mut count = 0;
    for name in node.all_names() {
        count += walk(node, name, Vec::new(), case).await;
    }
    count
}

/// Checks the invariants after a restart, before and after the reconciler has run.
async fn check(disk: &Disk, case: &str) {
    let (node, who) = (ModelNode::start(disk).await, Context::system());
    let mounts = count_mounts(&node, case).await;
    let root = node.zone(ROOT_ZONE).await;
    let report = root.reconcile(&who).await.unwrap();
    assert_eq!(report.problems, [""; 0], "{case}");
    assert_eq!(count_mounts(&node, case).await, mounts, "{case}");

    let (mut points, mut rows, mut references) = (0, 0, 0);
    for name in node.all_names() {
        let state = node.zone(&name).await.state;
        points += state
            .files(&who)
            .mounts_below("/", At::Latest)
            .await
            .unwrap()
            .1
            .len();
        rows += state.mounts.all().len();
        references += state.references.all().len();
    }
    assert_eq!(
        [points, rows, references],
        [mounts; 3],
        "{case}: something leaked"
    );

    let files = root.state.files(&who);
    let (files, path) = match files.lstat("/team", At::Latest).await.unwrap().mount {
        true => (node.zone("team").await.state.files(&who), "/f"),
        false => (files, "/team/f"),
    };
    assert_eq!(
        files.lstat(path, At::Latest).await.unwrap().size,
        4,
        "{case}"
    );
    node.kill();
}

/// Runs `before`, and then `steps` concurrently, with a crash before each of their commits in turn.
async fn crash_everywhere(before: &[Step], steps: &[Step]) {
    for commits in 0.. {
        let disk = Disk::default();
        let node = begin(&disk).await;
        for step in before {
            step.run(&node).await.unwrap();
        }
        node.crash_after(commits);
        join_all(steps.iter().map(|step| step.run(&node))).await;
        let has_crashed = node.kill();
        check(&disk, &format!("{before:?}, {steps:?}, {commits} commits")).await;
        if !has_crashed {
            return;
        }
    }
}

#[tokio::test]
async fn a_crash_at_any_commit_of_a_doubled_request_keeps_the_invariants() {
    for step in STEPS {
        crash_everywhere(&[], &[step]).await;
        crash_everywhere(&[], &[step, step]).await;
    }
}

#[tokio::test]
async fn requests_that_race_keep_the_invariants() {
    for (number, one) in STEPS.into_iter().enumerate() {
        for other in STEPS.into_iter().skip(number + 1) {
            if !matches!((one, other), (Step::Split, _) | (_, Step::Split)) {
                crash_everywhere(&[], &[one, other]).await;
            }
        }
    }
    crash_everywhere(&[], &[Step::Split, Step::Reconcile, Step::Destroy("team")]).await;
}

#[tokio::test]
async fn destroying_a_zone_races_with_mounting_it_and_releases_what_it_mounted() {
    let before = [
        Step::Mount("b", "/company/a/b"),
        Step::Unmount("/company/a"),
    ];
    let (mount, destroy) = (Step::Mount("a", "/again"), Step::Destroy("a"));
    for steps in [[mount, destroy], [destroy, mount], [destroy, destroy]] {
        crash_everywhere(&before, &steps).await;
    }
}
