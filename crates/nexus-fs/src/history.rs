//! Shows what happened to files, and undoes, forks and merges it.

pub(crate) mod activity;
pub(crate) mod authorship;
pub(crate) mod blame;
pub(crate) mod diff_tree;
pub(crate) mod feed;
pub(crate) mod fork;
pub(crate) mod handover;
pub(crate) mod hidden_versions;
pub(crate) mod identity;
pub(crate) mod line_tags;
pub(crate) mod lineage;
pub(crate) mod log;
pub(crate) mod override_access;
pub(crate) mod snapshots;
pub(crate) mod unchanged_forks;
pub(crate) mod undo;
pub(crate) mod versions;
pub(crate) mod workspaces;
