//! The commands that run a part of the tests.

use std::path::PathBuf;

use anyhow::Result;

use crate::Options;
use crate::builds::Build;
use crate::groups::Group;
use crate::runner::Plan;
use crate::setup::{Setup, tools};
use crate::shell::Steps;
use crate::workspace::Workspace;

/// The tests that do more work when `NEXUS_WIDE` is set.
const WIDE: &[&str] = &[
    "main/tenants::",
    "main/runs::agents::",
    "main/folders::converging::",
    "main/python_package::data_libraries_work",
    "doubled_and_lost_messages",
    "nexus-sync/schedules",
    "nexus-sync/mutated_messages",
    "main/scim::parsers::",
    "main/s3::sdks_s3cmd_and_data_libraries",
    "a_file_holds_what_random_operations_left_in_it",
    "after_kills_and_restarts_under_load",
    "while_nodes_come_and_go",
    "each_task_takes_effect_once",
    "an_async_zone_loses_only",
    "what_a_cluster_of",
    "as_the_leader_after_every_change",
    "every_tree_agree",
    "with_forks_agrees",
    "power_loss::",
    "every_answer_is_true_while",
    "far_away::what_is_acknowledged",
    "mount::work::git::",
    "mount::undo::stories::",
    "a_tree_goes_there_and_back",
    "a_large_directory_is_listed_whole",
    "killed_at_every_commit",
    "doubles_no_step",
    "concurrent_transfers_keep_the_total",
    "no_reader_sees_half_of_a_batch",
    "runs_go_on_where",
    "reopened_and_collected_agrees",
    "on_local_stores_agrees",
    "merges::random::",
    "merges::reviewed_at_random::",
    "random_batches_are_undone_one_by_one",
    "appends_of_three_sites_are_all_kept",
    "a_split_tree_answers_like_a_plain_one",
    "reads_like_the_array",
    "an_imported_zone_gives",
    "what_two_only_add",
    "undo_is_exact_whatever",
    "restored_whatever_was_collected",
    "a_walk_and_two_listings",
    "the_tables_say_what_a_walk",
    "synced_through_handles",
    "the_tour_works",
    "every_change_of_mode_keeps",
    "a_change_of_mode_survives",
    "a_repository_is_kept_searched",
    "what_is_hidden_is_not_there",
    "random_work_ends_as",
    "a_mount_does_what_a_disk_does",
    "no_commit_is_lost_or_changes",
    "survives_every_kill_and_nothing_is_half_done",
    "what_a_consumer_makes_of_the_feed",
    "after_any_damage_every_file",
    "nothing_becomes_durable_before_its_barrier",
    "every_read_answers_what_the_reference_does",
    "a_restore_goes_on_after_power_losses",
    "the_catalog_is_the_tree",
];

const SIMULATION: &str = "nexus-driver-raft/nothing_acknowledged_is_lost";

/// The nextest profile without time limits.
const LONG: &str = "--profile=long";

/// Runs `groups`, or the tests in them that the filters select. `extra` is passed to nextest.
pub(crate) fn test(
    options: Options,
    groups: Vec<Group>,
    filters: &[String],
    extra: &[String],
) -> Result<()> {
    let plan = Plan {
        groups: match (&*groups, filters) {
            ([], []) => Group::of(Build::Default),
            ([], _) => without_repeats(),
            _ => groups,
        },
        filters: &Vec::from_iter(filters.iter().map(String::as_str)),
        options: &Vec::from_iter(extra.iter().map(String::as_str)),
        ..Plan::default()
    };
    let result = run(options, &[&plan]);
    let others = Group::all().filter(|group| !plan.groups.contains(group));
    let others = Vec::from_iter(others.map(|group| group.to_string())).join(", ");
    if filters.is_empty() && !others.is_empty() {
        println!(
            "These groups did not run: {others}.\n\
             Run one with `cargo xtask test --group NAME`, or all groups and the lints with `cargo xtask ci`."
        );
    }
    result
}

/// Runs the randomised tests with `times` times as much work, and whole suites in each deployment.
pub(crate) fn wide(options: Options, times: u32) -> Result<()> {
    let randomised = Plan {
        groups: without_repeats(),
        filters: WIDE,
        variables: &[format!("NEXUS_WIDE={times}")],
        options: &[LONG],
        is_wide: true,
    };
    let repeated = Plan {
        groups: vec![Group::Deployments],
        filters: &[],
        ..randomised
    };
    // In the builds of the tests, libraries have more features, which could hide a missing one.
    options.cargo().run("check")?;
    options.cargo().run("check --no-default-features")?;
    Setup::start(tools::SLOW_AGENTS, options)?.finish()?;
    Setup::start(tools::SLOW_S3_CLIENTS, options)?.finish()?;
    run(options, &[&randomised, &repeated])
}

/// Runs the cluster simulation with these seeds.
pub(crate) fn simulation(options: Options, seeds: &str) -> Result<()> {
    run_long(options, SIMULATION, &[format!("NEXUS_SIM_SEEDS={seeds}")])
}

/// Runs the whole cases of the limits against `program`, or against a new release build.
pub(crate) fn limits(options: Options, program: Option<PathBuf>, items: &[String]) -> Result<()> {
    if program.is_none() {
        options.cargo().run("build --release -p nexus-node")?;
    }
    let built = Workspace::read()?
        .target_directory
        .join("release/nexus-node");
    let program = std::path::absolute(program.unwrap_or(built))?;
    let node = format!("NEXUS_TEST_PROGRAM={}", program.display());
    let items = format!("NEXUS_LIMITS={}", items.join("|"));
    run_long(options, "main/each_limit_holds", &[node, items])
}

/// Runs the tests of one filter without a time limit, and shows their output.
pub(crate) fn run_long(options: Options, test: &str, variables: &[String]) -> Result<()> {
    let plan = Plan {
        groups: without_repeats(),
        filters: &[test],
        variables,
        options: &[LONG, "--no-capture"],
        is_wide: false,
    };
    run(options, &[&plan])
}

/// Returns the groups that together run each test once.
fn without_repeats() -> Vec<Group> {
    Group::all()
        .filter(|it| *it != Group::Deployments)
        .collect()
}

fn run(options: Options, plans: &[&Plan<'_>]) -> Result<()> {
    let mut steps = Steps::default();
    for plan in plans {
        plan.run(options, &mut steps);
    }
    steps.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::select::Selection;
    use crate::sources::read;

    #[test]
    fn the_tests_that_wide_and_sim_name_exist() {
        let workspace = Workspace::read().unwrap();
        Selection::new(WIDE, &workspace, &read).unwrap();
        Selection::new(&[SIMULATION], &workspace, &read).unwrap();
    }
}
