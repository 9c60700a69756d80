//! The methods: one table dispatches and lists them.

use futures::future::BoxFuture;

use super::call::{Call, Outcome, parse};
use super::{
    agents, bulk, consent, content, history, keys, namespaces, relations, shares, tree, workspaces,
};

/// A method.
pub(super) struct Method {
    pub(super) name: &'static str,
    /// Runs it with its parameters, a JSON object.
    pub(super) run: for<'a> fn(&'a Call, &'a str) -> BoxFuture<'a, Outcome>,
}

pub(super) fn find(name: &str) -> Option<&'static Method> {
    let index = METHODS.binary_search_by(|method| method.name.cmp(name));
    index.ok().map(|index| &METHODS[index])
}

macro_rules! methods {
    ($($name:ident: $handler:path,)*) => {
        /// All methods, by name.
        pub(super) const METHODS: &[Method] = &[$(
            Method {
                name: stringify!($name),
                run: |call, params| Box::pin(async move { $handler(call, parse(params)?).await }),
            },
        )*];
    };
}

methods! {
    admin_create_key: keys::create,
    admin_get_key: keys::get,
    admin_list_keys: keys::list,
    admin_revoke_key: keys::revoke,
    admin_update_key: keys::update,
    append: content::append,
    batch_get_content_ids: bulk::content_ids,
    copy: tree::copy,
    delete: tree::delete,
    delete_agent: agents::delete,
    delete_bulk: bulk::delete,
    diff_versions: history::diff,
    edit: content::edit,
    exists: tree::exists,
    get_agent: agents::get,
    get_available_namespaces: tree::namespaces,
    get_etag: tree::get_etag,
    get_metadata: tree::get_metadata,
    get_namespace: namespaces::get,
    get_version: history::get_version,
    get_workspace_info: workspaces::info,
    glob: tree::glob,
    grant_consent: consent::grant,
    grep: tree::grep,
    is_directory: tree::is_directory,
    list: tree::list,
    list_agents: agents::list,
    list_incoming_shares: shares::list,
    list_outgoing_shares: shares::list,
    list_versions: history::list_versions,
    list_workspaces: workspaces::list,
    make_private: consent::make_private,
    make_public: consent::make_public,
    mkdir: tree::mkdir,
    namespace_create: namespaces::create,
    namespace_delete: namespaces::delete,
    namespace_list: namespaces::list,
    read: content::read,
    read_bulk: bulk::read,
    read_range: content::read_range,
    rebac_check: relations::check,
    rebac_check_batch: relations::check_batch,
    rebac_create: relations::create,
    rebac_delete: relations::delete,
    rebac_expand: relations::expand,
    rebac_expand_with_privacy: consent::expand,
    rebac_explain: relations::explain,
    rebac_list_objects: relations::list_objects,
    rebac_list_tuples: relations::list_tuples,
    register_agent: agents::register,
    register_namespace: namespaces::register,
    register_workspace: workspaces::register,
    rename: tree::rename,
    rename_bulk: bulk::rename,
    revoke_consent: consent::revoke,
    revoke_share: shares::revoke,
    revoke_share_by_id: relations::delete,
    rmdir: tree::rmdir,
    rollback: history::rollback,
    sandbox_connect: super::sandboxes::connect,
    sandbox_create: super::sandboxes::create,
    sandbox_disconnect: super::sandboxes::connect,
    sandbox_get_or_create: super::sandboxes::get_or_create,
    sandbox_list: super::sandboxes::list,
    sandbox_pause: super::sandboxes::pause,
    sandbox_resume: super::sandboxes::resume,
    sandbox_run: super::sandboxes::run,
    sandbox_status: super::sandboxes::status,
    sandbox_stop: super::sandboxes::stop,
    share_with_user: shares::share,
    stat: tree::stat,
    unregister_workspace: workspaces::unregister,
    workspace_diff: workspaces::diff,
    workspace_log: workspaces::log,
    workspace_restore: workspaces::restore,
    workspace_snapshot: workspaces::snapshot,
    write: content::write,
    write_batch: bulk::write,
    write_stream: content::write_stream,
}

#[cfg(test)]
mod tests;
