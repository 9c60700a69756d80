//! Verbs that mean the same in every collection, such as `remove`, `rm` and `delete`.

use std::collections::BTreeSet;

use clap::Command;

const SYNONYMS: [&[&str]; 4] = [
    &["list", "ls"],
    &["remove", "rm", "delete"],
    &["add", "create"],
    &["show", "info", "inspect"],
];

/// Adds the synonyms of each subcommand's name as aliases. A set of synonyms is left out if two
/// subcommands already use verbs from it.
pub(crate) fn add(mut collection: Command) -> Command {
    // After `run`, any other word is a program to start, so a new alias would hide that program.
    if collection.get_name() == "run" {
        return collection;
    }
    for verbs in SYNONYMS {
        let (mut owners, mut unused) = (BTreeSet::new(), Vec::new());
        for &verb in verbs {
            if let Some(owner) = collection.find_subcommand(verb) {
                owners.insert(owner.get_name().to_owned());
            } else {
                unused.push(verb);
            }
        }
        if owners.len() == 1 {
            collection = collection.mut_subcommands(|own| match owners.contains(own.get_name()) {
                true => own.aliases(unused.iter().copied()),
                false => own,
            });
        }
    }
    collection
}
