//! Lets the server of a test that is [run again](nexus_tests::places) send every operation through a
//! mount of a real node.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use nexus_api::{At, PrincipalKind, Rights};
use nexus_dispatch::{Client, Remote};
use nexus_service_api::{Context, SystemClock};
use nexus_tests::places::{OwnedNode, ZoneMount};

/// A real node with a mounted directory.
pub(crate) struct BelowMount {
    pub(crate) host: OwnedNode,
    /// The administrator's client for the directory.
    pub(crate) admin: Client,
    _mount: ZoneMount,
}

/// Starts the node. Also returns the directory's path, and a dispatcher that gives each caller a key
/// of the node with the same name and rights.
pub(crate) async fn forward_to_mount() -> (BelowMount, String, Remote) {
    let host = OwnedNode::start();
    let (cli, keys) = (host.node.cli(), Mutex::new(HashMap::new()));
    let mount = ZoneMount::create(&cli);
    let (top, node) = (format!("/{}", mount.name), host.node.client().await);
    let admin = node.through_mount(node.lstat(&top, At::latest()).await.unwrap().ino);
    let (client, path) = (admin.clone(), top.clone());
    let connect = move |caller: &Context| {
        let who = &caller.principal;
        if who.rights == Rights::Admin {
            return Ok(client.clone());
        }
        let create = || {
            let mut line = format!("keys create {} --rights {}", who.id, who.rights.as_str());
            line.extend((who.kind == PrincipalKind::Agent).then_some(" --agent"));
            line.extend(who.prefixes().map(|it| format!(" --prefix {top}{it}")));
            cli.ok(line.split(' ')).trim().to_owned()
        };
        client.with_key(
            keys.lock()
                .unwrap()
                .entry(who.key_id.clone())
                .or_insert_with(create),
        )
    };
    let below = BelowMount {
        host,
        admin,
        _mount: mount,
    };
    (below, path, Remote::new(Arc::new(SystemClock), connect))
}
