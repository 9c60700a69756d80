//! Tests the help topics and the size of the overview.

use super::*;
use crate::invocation::command;

#[test]
fn every_command_is_in_exactly_one_topic() {
    let nexus = command();
    let mut commands: Vec<&str> = nexus.get_subcommands().map(Command::get_name).collect();
    let mut grouped: Vec<&str> = Vec::new();
    for topic in &TOPICS {
        grouped.extend(topic.commands());
    }
    commands.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(grouped, commands);
}

#[test]
fn no_topic_has_the_name_of_a_command() {
    let nexus = command();
    let groups = TOPICS.map(|topic| topic.name);
    for name in groups.into_iter().chain(["all", "options", "exit-status"]) {
        assert!(nexus.find_subcommand(name).is_none(), "{name}");
        assert!(topic(&nexus, name).is_some(), "{name}");
    }
}

#[test]
fn the_overview_is_short_and_no_line_is_too_wide() {
    let nexus = command();
    let (overview, all) = (overview(&nexus), topic(&nexus, "all").unwrap());
    assert!(overview.lines().count() <= 50, "{overview}");
    for text in [overview.as_str(), all.as_str(), FIRST_STEPS, Exit::HELP] {
        for line in text.lines() {
            assert!(line.chars().count() <= 100, "{line}");
        }
    }
}
