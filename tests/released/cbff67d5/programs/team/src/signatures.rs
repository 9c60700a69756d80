//! Paths, signatures and enum variants that the rest of the program does not reach. This code only has to compile.
#![allow(dead_code, reason = "the compiler makes these checks")]

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use nexus_api::{self as api, ChangedFileKind, Consistency, MergeChoice, QuotaKind, ReplicationLevel, TaskState};
use nexus_fs::{self as fs, At, DeferredAction, DerivedData, Ino, Reach};
use nexus_kernel::{ByteStream, Error, Result};
use nexus_node::{ClusterCommand, Config, DataFolder, Node, RestoreConfig, Restored};
use nexus_service_api::Context;
use nexus_store_api::Condition;

/// Stands for an argument of the given type.
fn any<T>() -> T {
    unreachable!("this module is never run")
}

/// Checks the output of a future, and that the future can be sent to another thread.
fn returns<T>(_: impl Future<Output = Result<T>> + Send) {}

async fn node(config: &Config) -> Result<()> {
    let mut which = RestoreConfig::default();
    (which.source, which.backup) = (Some(any::<String>()), Some(1u64));
    let _: Vec<api::BackupInfo> = Node::list_backups(config, &which).await?;
    let _: Restored = Node::check_backup(config, &which).await?;
    let Restored { backup, zones, is_protected, .. } = Node::restore(config, &which).await?;
    let _: (api::BackupInfo, Vec<api::RestoreReport>, bool) = (backup, zones, is_protected);
    let _: Option<(nexus_node::SpanLayer, nexus_node::Traces)> = Node::export_traces(config)?;
    let _: (Option<usize>, &str, Duration) =
        (config.member.replicas, &config.member.domain, config.member.replace_after);
    let _: bool = config.member.lease_reads && config.member.waits_for_all("eng");
    DataFolder::open_of_member(any::<&Path>())?.become_member()?;
    Node::copy_blobs(config).await?;
    for command in [
        ClusterCommand::Init { address: any::<String>(), restored: false },
        ClusterCommand::Invite { valid: any::<Duration>() },
        ClusterCommand::Join { address: any::<String>(), token: any::<String>(), witness: false },
        ClusterCommand::Status { json: true },
        ClusterCommand::Remove { node: any::<String>() },
        ClusterCommand::Transfer { node: any::<String>() },
        ClusterCommand::Drain { node: any::<String>() },
        ClusterCommand::Recover { apply: false },
        ClusterCommand::Check,
        ClusterCommand::Rotate,
        ClusterCommand::Id,
    ] {
        let _: String = Node::cluster(config, command).await?;
    }
    Ok(())
}

fn server(zones: &nexus_server::ServedZones, relay: &dyn nexus_server::Relay) {
    let _: fn(nexus_server::App, nexus_server::Services) -> nexus_server::Reader = nexus_server::Reader::new;
    let _follows: BoxFuture<'_, Option<BoxFuture<'static, ()>>> = relay.follows();
    returns::<Vec<Arc<nexus_services::zones::ListedZone>>>(zones.listed());
    returns::<()>(zones.gc("eng"));
    returns::<api::RestoreReport>(zones.import(any::<&Context>(), any::<api::ImportZone>(), any::<ByteStream>()));
}

fn client(client: &nexus_client::Client) {
    returns::<nexus_client::Client>(client.with_shared_memory());
    returns::<nexus_client::UnfinishedUpload>(client.cancel_upload(1u64));
    returns::<BoxStream<'static, Result<api::TreeEvent>>>(client.stream(api::WatchTree::default()));
    returns::<api::Reconciled>(client.call(api::ReconcileMounts::default()));
    returns::<api::ZoneLocation>(client.call(api::AnnounceMove::default()));
    returns::<api::CurrentRevision>(client.call(api::ResolveConflict::default()));
    returns::<api::EraseReport>(client.call(api::ErasePath::default()));
    let _: BoxStream<'static, Result<nexus_client::DirEntry>> = client.find_by_tag_below("/", "tag");
}

fn tasks(files: &fs::Session) {
    returns::<api::Task>(files.submit_task(api::SubmitTask::default()));
    returns::<api::SubmittedTasks>(files.submit_tasks(api::SubmitTasks::default()));
    returns::<api::TakenTask>(files.next_task(api::NextTask::default()));
    returns::<api::Task>(files.heartbeat_task(api::HeartbeatTask::default()));
    returns::<api::CompletedTask>(files.complete_task("/jobs", "id", 1u64, None, any::<Vec<fs::BatchStep>>()));
    returns::<api::Task>(files.fail_task(api::FailTask::default()));
    returns::<api::Task>(files.cancel_task(api::CancelTask::default()));
    returns::<api::Task>(files.retry_task(api::RetryTask::default()));
    returns::<api::Task>(files.get_task(api::GetTask::default()));
    returns::<api::TaskPage>(files.list_tasks(api::ListTasks::default()));
    returns::<api::TaskQueuePage>(files.list_queues(api::ListQueues::default()));
    returns::<api::TaskQueue>(files.share_queue(api::ShareQueue::default()));
    returns::<api::TaskQueue>(files.clear_queue(api::ClearQueue::default()));
}

fn filesystem(zone: &fs::Zone, files: &fs::Session) {
    let _: &fs::MountPoints = zone.mount_points();
    returns::<()>(files.make_mount_point("/eng", any::<Ino>()));
    returns::<()>(zone.remove_mount_point(any::<&Context>(), any::<Ino>()));
    returns::<Option<(fs::MountPoint, String)>>(files.mount_on("/eng", At::Latest, true));
    returns::<(String, Vec<fs::MountPoint>)>(files.mounts_below("/", At::Latest));
    returns::<(fs::ListPage, Vec<String>)>(files.list_reachable("/", fs::ListOptions::default()));
    returns::<Option<fs::LeasedDirectory>>(files.lease_directory(Ino::ROOT));
    returns::<fs::Recall>(files.await_recall(0u64));
    returns::<api::MergedText>(files.merge_given_texts(api::MergeTexts::default()));
    returns::<api::StorageUsage>(files.storage_usage("/"));
    returns::<api::UploadPage>(files.list_uploads(api::ListUploads::default()));
    returns::<bool>(files.may_read_past("/", At::Latest));
    let _: BoxStream<'static, Result<(fs::VerifyProgress, Option<String>)>> = files.verify_from(None);
    let _: fn(&fs::Zone, DerivedData, fs::Measure) = fs::Zone::count_as_storage;
    let _: fn(&fs::Zone, Option<u64>) = fs::Zone::impose_storage_quota;
    let _: fn(&fs::Barriers, u64) -> bool = fs::Barriers::contains;
    let _: fn(&mut fs::outages::Outages, &Error) -> bool = fs::outages::Outages::note;
    let _: fn(&[String], &str) -> Error = fs::outages::incomplete;
    let _ = (fs::QUOTAS_MAX, fs::UNDO_DISCARD_MAX, fs::outages::UNREACHABLE);
}

/// Each pattern stops compiling if its enum gains or loses a variant.
fn variants() {
    let (TaskState::Waiting | TaskState::Running | TaskState::Done | TaskState::Failed | TaskState::Cancelled) = any();
    let (Consistency::Strong | Consistency::Async | Consistency::Eventual) = any();
    let (ReplicationLevel::Local | ReplicationLevel::Quorum | ReplicationLevel::All) = any();
    let (ChangedFileKind::Added | ChangedFileKind::Modified | ChangedFileKind::Removed | ChangedFileKind::Renamed) =
        any();
    let (MergeChoice::Into | MergeChoice::Fork | MergeChoice::Content) = any();
    let (QuotaKind::Files | QuotaKind::Bytes | QuotaKind::Storage) = any();
    let (DerivedData::Search | DerivedData::Sql) = any();
    let (Reach::Inode(_) | Reach::Entry(_, _) | Reach::Path(_)) = any();
    let (Condition::None | Condition::Absent | Condition::Etag(_)) = any();
    let (DeferredAction::Make { .. }
    | DeferredAction::Fill(_)
    | DeferredAction::Remove { at: _, directory: _ }
    | DeferredAction::Rename { from: _, to: _, replaced: _ }
    | DeferredAction::SetAttributes(_)) = any();
}
