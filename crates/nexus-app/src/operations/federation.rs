//! Handlers for the operations on mounts and peers, and for the calls that peers make.

use futures::StreamExt;
use nexus_api::{
    ForgetPeer, ListMounts, ListPeers, ListRoots, ListZoneShares, ReconcileMounts, WatchTree,
};
use nexus_dispatch::requests::Raw;
use nexus_dispatch::{Items, ZoneClient};
use nexus_federation::{Site, watch_tree};
use nexus_fs::At;
use nexus_kernel::Result;
use nexus_proto::v1::{AttachShareResponse, DescribePeerRequest, ReleaseShareResponse};

use super::{Call, Table};

pub(super) fn site(call: &Call) -> Result<Site> {
    call.zone()?.site()
}

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request| async move {
        site(&call)?.mount(call.context().clone(), request).await
    });
    table.serve(|call, request| async move {
        site(&call)?.unmount(call.context().clone(), request).await
    });
    // In a tree that has mounts, the request is answered before it reaches this handler.
    table.serve(|call, request: ListMounts| async move {
        call.files
            .stat(request.path.as_deref().unwrap_or("/"), At::Latest)
            .await?;
        Ok(Vec::new())
    });
    table.serve(|call, _: ListRoots| async move { site(&call)?.list_roots(call.context()).await });
    table.serve(|call, request| async move {
        site(&call)?.split(call.context().clone(), request).await
    });
    table.serve(|call, request| async move {
        site(&call)?.adopt(call.context().clone(), request).await
    });
    table.serve(
        |call, _: ReconcileMounts| async move { site(&call)?.reconcile(call.context()).await },
    );
    table.stream(|call, Items(request): Items<WatchTree>| async move {
        let zone = call.zone()?;
        let tree = ZoneClient::new(zone.dispatcher(), call.context().clone());
        let events = watch_tree(site(&call)?, tree, request).await?;
        Ok(events
            .take_until(zone.app.closing.clone().cancelled_owned())
            .boxed())
    });
    peers(table);
}

fn peers(table: &mut Table) {
    table.serve(|call, request| async move { site(&call)?.share(call.context(), request).await });
    table.serve(
        |call, _: ListZoneShares| async move { site(&call)?.list_shares(call.context()).await },
    );
    table.serve(|call, request| async move {
        site(&call)?.unshare(call.context().clone(), request).await
    });
    table.serve(
        |call, request| async move { site(&call)?.join(call.context().clone(), request).await },
    );
    table.serve(|call, _: ListPeers| async move { site(&call)?.list_peers(call.context()).await });
    table.serve(|call, request: ForgetPeer| async move {
        site(&call)?
            .forget_peer(call.context().clone(), request.peer)
            .await
    });
    table.serve(|call, request| async move {
        site(&call)?.announce_move(call.context(), request).await
    });
    table.serve(
        |call, request| async move { site(&call)?.choose_node(call.context(), request).await },
    );
    table.serve_message(|call, Raw(request)| async move {
        site(&call)?.attach_peer(request).await?;
        Ok(Raw(AttachShareResponse {}))
    });
    table.serve_message(|call, Raw(request)| async move {
        site(&call)?.release_for_peer(request).await?;
        Ok(Raw(ReleaseShareResponse {}))
    });
    table.serve_message(|call, Raw(request): Raw<DescribePeerRequest>| async move {
        site(&call)?.describe_for_peer(request).await.map(Raw)
    });
}
