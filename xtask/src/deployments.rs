//! Lists the tests that are run again in another deployment. `ci` repeats those that can differ
//! there, and `wide` repeats whole suites.

use crate::groups::Pass;

const BELOW_MOUNTS: &[&str] = &["local-mount", "remote-mount"];
const PLACES: [&str; 5] = [
    "local-mount",
    "remote-mount",
    "member-mount",
    "cluster",
    "postgres",
];

/// Tests of one test target. Each list has parts of their names.
struct Suite {
    places: &'static [&'static str],
    target: &'static str,
    always: &'static [&'static str],
    wide: &'static [&'static str],
    except: &'static [&'static str],
}

const PROTOCOLS: Suite = Suite {
    places: BELOW_MOUNTS,
    target: "protocols",
    // A mount forwards operations, whichever protocol they came through. These tests use each kind of
    // operation and each protocol; the others are mostly about parsing.
    always: &[
        "conditions::a_range_of_a_file_that_becomes",
        "grpc::a_batch_and_an_edit",
        "grpc::a_file_is_written",
        "grpc::a_removal_checks",
        "grpc::a_tree_is_changed",
        "grpc::changes_are_watched",
        "grpc::errors_carry",
        "inodes::a_write_that_is_sent_again",
        "inodes::shared_memory",
        "json_rpc_files::a_listing_pages",
        "json_rpc_files::content_is_appended",
        "json_rpc_files::files_are_found",
        "mcp::no_agent_overwrites",
        "mcp::tools_may_do",
        "points::rest_reads",
        "rest::a_tree_is_made",
        "rest::a_truncation",
        "rest::history_is_listed",
        "rest::metadata_and_tags",
        "rest_content::a_write_on_a_base",
        "rest_content::attributes_change",
        "uploads::a_stale_etag",
        "uploads::an_upload_goes_on",
    ],
    wide: &[
        "conditions::",
        "grpc::",
        "inodes::",
        "json_rpc_files::",
        "mcp::",
        "points::",
        "rest::",
        "rest_content::",
        "uploads::",
    ],
    // Keys, cursors, snapshots, workspaces and maintenance belong to one zone. The other tests open
    // the zone themselves or never reach it.
    except: &[
        "forwarded::",
        "grpc::a_key_is_changed",
        "grpc::a_watch_is_narrowed_and_begins_at_a_cursor",
        "grpc::keys_are_managed",
        "grpc::verification_reports",
        "inodes::what_was_written_and_not_flushed",
        "json_rpc_files::a_workspace_is_registered",
        "mcp::an_agent_finds_and_calls_any_operation",
        "mcp::sessions::abandoned_sessions",
        "mcp::watching::",
        "parsing::",
        "rest::the_zone_is_cared_for",
        "uploads::an_upload_belongs_to_its_key",
        "uploads::uploads_of_one_key",
    ],
};

const SUITES: &[Suite] = &[
    PROTOCOLS,
    Suite {
        places: &["member-mount"],
        always: &[
            "uploads::a_stale_etag",
            "uploads::an_upload_goes_on",
            "uploads::two_at_once",
        ],
        ..PROTOCOLS
    },
    // The tests of FUSE that use only system calls.
    Suite {
        places: BELOW_MOUNTS,
        target: "mount",
        // Each kind of request that reaches the zone.
        always: &[
            "allocate::a_range",
            "attributes::modes_owners",
            "files::an_unlinked",
            "files::appends",
            "files::files_are_cut",
            "listing::attributes_come",
            "locks::a_program_that_waits",
            "names::a_file_takes",
            "names::a_rename_may",
            "names::hard_links",
            "names::removals",
            "names::symbolic",
            "xattrs::attributes_of_users",
        ],
        wide: &[
            "allocate::",
            "attributes::",
            "files::",
            "listing::",
            "names::",
            "replaced::",
            "xattrs::",
        ],
        // These open the zone themselves, or need the root of the FUSE mount.
        except: &[
            "a_directory_is_listed_with_itself",
            "a_new_file_is_not_cut",
            "a_read_only_mount_refuses",
            "an_overwritten_file",
            "attributes_are_the_metadata",
            "keys_that_name_facts",
            "nothing_is_missed",
            "replaced_past_the_mount",
            "the_versions_of_a_file",
            "versions_of_the_past",
            "what_was_synced",
        ],
    },
    // Real programs that need nothing but a directory.
    Suite {
        places: BELOW_MOUNTS,
        target: "main",
        always: &[
            "suites::a_file_holds",
            "sharing::a_mapping",
            "sharing::appends",
        ],
        wide: &[
            "mount::suites::",
            "git::git_keeps",
            "back_in_tar",
            "git::git_sees",
            "back_in_rsync",
            "sharing::sqlite",
            "builds::a_c_project",
        ],
        except: &[],
    },
    Suite {
        places: &["cluster"],
        target: "main",
        always: &[
            "crossing::history_locks_and_undo_cross",
            "memories::only_global",
            "scim::a_token_can_do_nothing_else",
        ],
        wide: &["federation::"],
        except: &[
            // An erasure in a cluster reports the Raft log as out of reach.
            "says_what_it_leaves_out",
            // A refusal on another member is in the audit trail of the mounted zone.
            "tags_are_found",
            // It restarts only one member with the key.
            "has_a_master_key",
            // It assumes that killing one node ends a split.
            "a_killed_split_runs_again",
            // It assumes that the count of a hook's calls, which each leader begins anew, survives.
            "subzones_follow_the_hooks_above",
            // It gets its revisions from a crash, after which only a single node skips numbers.
            "with_many_revisions",
            // These need a single node's data folder, hook programs or modes.
            "zone_format_11",
            "hooks_of_each_zone",
            "what_cannot_be_atomic",
        ],
    },
    Suite {
        places: &["postgres"],
        target: "main",
        always: &["what_is_hidden_has_no_part", "what_is_forgotten_is_nowhere"],
        wide: &["knowledge::"],
        except: &["knowledge::postgres::", "knowledge::index::rebuild::"],
    },
];

impl Suite {
    fn filter(&self, is_wide: bool) -> String {
        let wide = if is_wide { self.wide } else { &[] };
        let (target, names) = (self.target, [self.always, wide].concat().join("|"));
        let except = String::from_iter(self.except.iter().map(|it| format!(" - test({it})")));
        format!("(binary({target}) & test(/{names}/){except})")
    }
}

/// Returns one invocation of nextest for each place.
pub(crate) fn passes(is_wide: bool) -> Vec<Pass> {
    let pass = |place| {
        let suites = SUITES.iter().filter(|it| it.places.contains(&place));
        Pass {
            filter: Vec::from_iter(suites.map(|it| it.filter(is_wide))).join(" | "),
            place: Some(place),
        }
    };
    PLACES.map(pass).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::select::Selection;
    use crate::workspace::Workspace;

    #[test]
    fn every_listed_test_and_place_exists() {
        let mut filters = Vec::new();
        for suite in SUITES {
            assert!(suite.places.iter().all(|place| PLACES.contains(place)));
            let names = [suite.always, suite.wide, suite.except].concat();
            filters.extend(names.iter().map(|name| format!("{}/{name}", suite.target)));
        }
        Selection::new(&filters, &Workspace::read().unwrap(), &crate::sources::read).unwrap();
    }
}
