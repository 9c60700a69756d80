//! [`Agent`]: an `[agent.NAME]` section of a rule file, which says where an agent's program keeps its state.

use std::collections::BTreeMap;

use serde::Deserialize;

/// Paths are relative to each of the `folders`, unless they start with `~`, `/` or a variable.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Agent {
    #[serde(skip)]
    pub(crate) name: String,
    /// How the paths of the agent's executable or script end.
    pub(super) programs: Vec<String>,
    pub(super) folders: Vec<String>,
    pub(super) logins: Vec<String>,
    /// The directories that the agent creates while it renews a login.
    pub(super) locks: Vec<String>,
    pub(super) conversations: Vec<String>,
    pub(super) caches: Vec<String>,
    pub(super) temporary: Vec<String>,
    pub(super) code: Vec<String>,
    pub(super) tokens: Vec<String>,
    /// The keys of JSON files, at any depth, that name an account or a program.
    pub(crate) guarded_keys: Vec<String>,
    /// The tables of databases that hold accounts or permissions.
    pub(crate) guarded_tables: Vec<String>,
    /// The tables that have a row for each conversation.
    pub(crate) conversation_tables: Vec<String>,
    /// The texts that a run shows at paths where no real file exists.
    pub(super) defaults: BTreeMap<String, String>,
    /// The files that a run in place creates if they are missing, with their texts. The agent could not.
    pub(super) needs: BTreeMap<String, String>,
    /// If the agent has a sandbox that cannot start under Landlock, parts of the arguments that turn it off.
    pub(super) unsandboxed_by: Vec<String>,
}

/// A part of an agent's state. If several match a path, the first counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    /// Saved as soon as the agent has written it, because a refresh token works only once.
    Login,
    /// Saved when the command ends.
    Conversation,
    /// Like a conversation, but discarded if it cannot be saved.
    Cache,
    /// Never leaves the run: locks, logs, and code that the agent creates again.
    Temporary,
}

impl Agent {
    pub(super) fn extend(&mut self, more: Self) {
        self.programs.extend(more.programs);
        self.folders.extend(more.folders);
        self.logins.extend(more.logins);
        self.conversations.extend(more.conversations);
        self.locks.extend(more.locks);
        self.caches.extend(more.caches);
        self.temporary.extend(more.temporary);
        self.code.extend(more.code);
        self.tokens.extend(more.tokens);
        self.guarded_keys.extend(more.guarded_keys);
        self.guarded_tables.extend(more.guarded_tables);
        self.conversation_tables.extend(more.conversation_tables);
        self.defaults.extend(more.defaults);
        self.needs.extend(more.needs);
        self.unsandboxed_by.extend(more.unsandboxed_by);
    }
}
