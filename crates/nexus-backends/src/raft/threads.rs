//! Runs Raft on threads of its own. On the threads that serve requests, its heartbeats would wait
//! for uploads that hash, compress and sign their contents, and the leader would be deposed.

use std::sync::Arc;

use nexus_config::MemberConfig;
use nexus_driver_raft::{Cluster, Credentials, RaftConfig};
use nexus_kernel::Result;
use nexus_service_api::{SystemClock, SystemEntropy};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::OnceCell;
use tokio::task::JoinSet;

use crate::member_disk::MemberDisk;
use crate::runtime::runtime_from;

/// All members share one runtime, because a node has a member for each zone that spans sites.
static RUNTIME: OnceCell<Runtime> = OnceCell::const_new();

pub(crate) async fn start_member(
    credentials: Credentials,
    disk: Arc<MemberDisk>,
    member: &MemberConfig,
) -> Result<Cluster> {
    let build = || async { runtime_from(Builder::new_multi_thread().thread_name("raft")) };
    let runtime = RUNTIME.get_or_try_init(build).await?;
    let mut config = RaftConfig::default();
    config.election_timeout = member.election_timeout;
    // Dropping the set cancels the start, so that no member runs without an owner.
    let mut starting = JoinSet::new();
    starting.spawn_on(
        async move {
            Cluster::start_with(
                credentials,
                disk,
                Arc::new(SystemClock),
                &SystemEntropy,
                &config,
            )
            .await
        },
        runtime.handle(),
    );
    starting.join_all().await.remove(0)
}
