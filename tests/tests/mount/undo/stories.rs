//! Two authors work with real programs through two mounts, and undoing one of them must give the same
//! files as `git revert`. Where git has a conflict or cannot tell which file is which, the generator's
//! own record judges, and a listed conflict is allowed.
//!
//! `NEXUS_UNDO_SEEDS=FIRST..END` selects the seeds.

use std::fs;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use nexus_tests::{Home, widened};

use crate::mount::remote::Remote;
use crate::undo::team::Team;

mod judge;
mod model;
mod oracle;
mod stage;
mod story;

use stage::{Mount, Stage};
use story::{Story, ways};

const SEEDS: usize = 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mounts {
    Default,
    Relaxed,
    /// A node serves only one mount itself, so the authors take turns at using it.
    InProcess,
}

#[test]
fn undo_agrees_with_git_on_default_mounts() {
    check(Mounts::Default, seeds(0), Story::of_seed);
}

#[test]
fn undo_agrees_with_git_on_relaxed_mounts() {
    check(Mounts::Relaxed, seeds(1), Story::of_seed);
}

#[test]
fn undo_agrees_with_git_on_an_in_process_mount() {
    check(Mounts::InProcess, seeds(2), Story::of_seed);
}

/// Each author uses each way of saving once. A wide run tries every pair of ways.
#[test]
fn an_edit_is_undone_however_the_file_was_saved() {
    let ways = ways("save_");
    let count = ways.len();
    let pairs = if widened(1) > 1 { count * count } else { count };
    check(Mounts::Default, 0..pairs, |pair| {
        Story::of_two_saves(ways[pair % count], ways[(pair + pair / count + 1) % count])
    });
}

/// Returns a range of seeds that no other `part` has.
fn seeds(part: usize) -> Range<usize> {
    let count = if widened(1) > 1 {
        widened(10 * SEEDS)
    } else {
        SEEDS
    };
    part * count..(part + 1) * count
}

fn chosen_seeds() -> Option<Range<usize>> {
    const FORM: &str = "NEXUS_UNDO_SEEDS should be FIRST..END";
    let text = std::env::var_os("NEXUS_UNDO_SEEDS")?;
    let (first, end) = text
        .to_str()
        .and_then(|it| it.split_once(".."))
        .expect(FORM);
    let seeds: Range<usize> = first.parse().expect(FORM)..end.parse().expect(FORM);
    assert!(!seeds.is_empty(), "{FORM}, where END is not included");
    Some(seeds)
}

fn check(kind: Mounts, seeds: Range<usize>, story_of: impl Fn(usize) -> Story) {
    let home = Home::new();
    let own = home.mount_point();
    let node = if kind == Mounts::InProcess {
        fs::create_dir(&own).expect("the folder is ours");
        home.start_with(&[("NEXUS_MOUNT_DIRECTORY", own.to_str().expect("it is UTF-8"))])
    } else {
        home.start()
    };
    let team = Team::of(&node);
    let options: &[&str] = if kind == Mounts::Relaxed {
        &["--relaxed"]
    } else {
        &[]
    };
    let coder = Remote::mount_with(team.coder, options);
    let ann = Remote::mount_with(team.ann, options);
    let remote = [
        (coder.root(), ("agent:coder", team.coder_key.as_str())),
        (ann.root(), ("user:ann", team.ann_key.as_str())),
    ];

    let seeds = chosen_seeds().unwrap_or(seeds);
    let (count, mut clean) = (seeds.len(), 0);
    let (mut failed, mut details) = (Vec::new(), String::new());
    for seed in seeds {
        let mut mounts = remote.map(|(root, login)| Mount {
            root,
            login: Some(login),
        });
        if kind == Mounts::InProcess {
            mounts[seed % 2] = Mount {
                root: &own,
                login: None,
            };
        }
        let (stage, story) = (Stage::new(&node, seed, mounts), story_of(seed));
        match catch_unwind(AssertUnwindSafe(|| {
            judge::judge(&stage, &story, &stage.play(&story))
        })) {
            Ok(is_clean) => clean += usize::from(is_clean),
            Err(panic) => {
                let message = panic
                    .downcast_ref::<String>()
                    .map_or("see above", String::as_str);
                details.push_str(&describe(seed, &story, message));
                failed.push(seed);
            }
        }
    }
    assert!(
        failed.is_empty(),
        "{details}\n{} of {count} seeds failed: {failed:?}",
        failed.len()
    );
    assert!(
        count < SEEDS || clean * 2 > count,
        "only {clean} of {count} stories revert cleanly"
    );
    coder.unmount();
    ann.unmount();
}

fn describe(seed: usize, story: &Story, message: &str) -> String {
    let mut text = format!("\nNEXUS_UNDO_SEEDS={seed}..{}\n", seed + 1);
    for step in &story.steps {
        text.push_str(&format!("  {:6} {}\n", step.author.mark(), step.command));
    }
    text + message + "\n"
}
