//! Chooses the router's method for an operation that needs more than to be forwarded.

use std::any::TypeId;

use futures::FutureExt;
use nexus_api::*;
use nexus_dispatch::requests::{
    BeginUpload, ContinueUpload, FindLinkTarget, FindMissingGlobBase, InBucket, LocateMemory,
    LocateSkillFile, OpenFile, ReadFile, Watch,
};
use nexus_dispatch::{Answering, AnyAnswer, AnyRequest, Caller, Items};
use nexus_types::objects::{DeleteBucket, DeleteObjects, ListMultiparts, ListObjects};

use super::Router;
use crate::transactions::{BatchPart, LocateZones};

macro_rules! handlers {
    ($($type:ty => $method:ident,)*) => {
        impl Router {
            pub(super) fn serve<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a> {
                $(if request.operation() == TypeId::of::<$type>() {
                    let answer = self.$method(caller, request.into_inner::<$type>());
                    return Box::pin(answer.map(|answer| answer.map(AnyAnswer::new)));
                })*
                self.forward_or_go_home(caller, request)
            }
        }

        /// The names of the operations for which the router does more than forward them.
        pub const ROUTED_OPERATIONS: &[&str] = &[$(<$type as Operation>::ROW.name,)*];
    };
}

handlers! {
    ListDirectory => list,
    MeasureUsage => usage,
    ListMounts => list_mounts,
    ListLocks => in_turn,
    ListQueues => in_turn,
    FindByTag => in_turn,
    FindByMetadata => in_turn,
    Items<Glob> => glob,
    Items<Grep> => grep,
    FindMissingGlobBase => missing_glob_base,
    SearchPassages => search,
    GetSearchStatus => search_status,
    Recall => recall,
    Remember => remember,
    Forget => forget_memory,
    ConsolidateMemories => consolidate,
    GetMemoryGraph => memory_graph,
    LocateMemory => locate_memory,
    RegisterMemories => register_memories,
    UnregisterMemories => unregister_memories,
    ListMemoryDirectories => memory_directories,
    ListSkills => list_skills,
    GetSkill => skill,
    LocateSkillFile => skill_file,
    InstallSkill => install_skill,
    ImportSkills => import_skills,
    ExportSkill => export_skill,
    FindLinkTarget => link_target,
    Copy => copy,
    MakeFork => fork,
    UpdateFork => update_fork,
    Merge => merge,
    ReviewMerge => review_merge,
    ListForks => list_forks,
    ListWorkspaces => list_workspaces,
    LocateZones => locate_zones,
    BatchPart => batch_part,
    MakeSymlink => symlink,
    Share => change_roles,
    Unshare => change_roles,
    Restrict => change_roles,
    GetSharing => who,
    ExplainAccess => why,
    ListQuotas => list_quotas,
    SetQuota => set_quota,
    SetReadAudit => set_read_audit,
    ListReadAudits => list_read_audits,
    ListReads => list_reads,
    SetRetention => set_retention,
    RemoveRetention => remove_retention,
    RunRetention => run_retention,
    AskSql => sql,
    TraceLineage => lineage,
    Undo => undo_with_moves,
    Restore => restore_with_points,
    ListVersions => versions,
    ListSaves => saves,
    Blame => blame,
    OpenFile => open_file,
    ReadFile => read_file,
    Rollback => rollback,
    CreateSnapshot => create_snapshot,
    ListSnapshots => list_snapshots,
    GetSnapshot => get_snapshot,
    UpdateSnapshot => update_snapshot,
    DeleteSnapshot => delete_snapshot,
    ErasePath => erase,
    Remove => remove,
    Batch => batch,
    ReviewSession => review_session,
    ListActivity => list_activity,
    ListDeleted => list_deleted,
    FindDuplicates => duplicates,
    MeasureStorage => storage_usage,
    DiffFiles => diff_files,
    DiffTrees => diff_trees,
    Sync => sync,
    Watch => watch,
    AddHook => add_hook,
    ListHooks => list_hooks,
    RemoveHook => remove_hook,
    BeginUpload => begin_upload,
    ContinueUpload => continue_upload,
    InBucket<ListObjects> => list_objects,
    InBucket<DeleteBucket> => delete_bucket,
    InBucket<DeleteObjects> => delete_objects,
    InBucket<ListMultiparts> => list_multiparts,
}
