//! Benchmarks the cost of role checks, with a key that is not restricted by roles as the baseline.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use nexus_api::{Restrict, Role, Share, WriteRelations, ask};
use nexus_fs::{At, ListOptions, Session, Stores, WriteOptions, Zone, ZoneConfig};
use nexus_service_api::{
    Context, KeyService, NewKey, PrincipalKind, Rights, SystemClock, SystemEntropy,
};
use nexus_services::identity::{KeyParts, Keys};
use nexus_services::sharing::{Shares, SharingAuthorizer};

use crate::report::{Report, time};
use crate::sample::{each, rounds};
use crate::zone::{folder, noise, stores};

mod revocations;

pub(crate) use revocations::race;

const DEEP: &str = "/a/b/c/d/e/f/g/h/i";
const FILE: &str = "/a/b/c/d/e/f/g/h/i/0";
const TURNS: usize = 7;

pub(crate) async fn run(report: &mut Report) -> Result<()> {
    let folder = folder()?;
    let (metastore, objects) = stores(folder.path())?;
    let authorizer = Arc::new(SharingAuthorizer::new("root"));
    let zone = Zone::open(
        Stores { metastore, objects },
        authorizer.clone(),
        ZoneConfig::default(),
    )
    .await?;
    let admin = zone.session(Context::system());
    for i in 0..1_000 {
        write(&admin, &format!("{DEEP}/{i}")).await;
    }
    write(&admin, "/elsewhere/0").await;
    let (shares, ann) = shared_with_ann(&zone, authorizer).await?;

    let stat = async |files: &Session| {
        rounds(30, 1_000, || async {
            files.stat(FILE, At::Latest).await.expect("a stat");
        })
        .await
        .p50()
    };
    let details = ListOptions {
        details: true,
        limit: 1_000,
        ..ListOptions::default()
    };
    let list = async |files: &Session| {
        each(30, |_| async {
            files.list(DEEP, details.clone()).await.expect("a list");
        })
        .await
        .p50()
    };
    let durable = async |files: &Session| each(100, |_| write(files, FILE)).await.p50();
    let grant = async |i: usize| {
        let asked = ask!(Share {
            path: DEEP.into(),
            with: "user:ann".into(),
            role: Role::ALL[i % 2]
        });
        shares.share(admin.context(), asked).await.expect("a grant");
    };
    let by_key = ("by key alone", 1.1);
    compare(
        report,
        "stat, hot, 9 directories deep",
        by_key,
        async || (stat(&ann).await, stat(&admin).await),
    )
    .await;
    compare(report, "list 1,000 entries, details", by_key, async || {
        (list(&ann).await, list(&admin).await)
    })
    .await;
    compare(report, "durable write", by_key, async || {
        (durable(&ann).await, durable(&admin).await)
    })
    .await;
    compare(
        report,
        "change a role",
        ("a durable write", 1.2),
        async || (each(100, &grant).await.p50(), durable(&admin).await),
    )
    .await;
    Ok(())
}

/// She is an editor through three groups, and another directory is hidden from her.
async fn shared_with_ann(
    zone: &Zone,
    authorizer: Arc<SharingAuthorizer>,
) -> Result<(Arc<Shares>, Session)> {
    let (system, clock) = (Context::system(), Arc::new(SystemClock));
    let parts = KeyParts {
        zone: "root".into(),
        settings: zone.settings(),
        authorizer: authorizer.clone(),
        clock: clock.clone(),
        entropy: Arc::new(SystemEntropy),
    };
    let keys = Arc::new(Keys::open(parts).await?);
    let shares = authorizer
        .open(&*zone.settings(), zone.places(), keys.clone(), clock)
        .await?;
    let ann = NewKey {
        name: "ann".into(),
        kind: PrincipalKind::User,
        id: "ann".into(),
        zone: "root".into(),
        rights: Rights::ReadWrite,
        prefix: None,
        expires: None,
    };
    let ann = keys
        .authenticate(&keys.create(&system, ann).await?.secret)
        .await?;
    let groups = [
        "group:1#member@user:ann",
        "group:2#member@group:1#member",
        "group:3#member@group:2#member",
    ];
    shares
        .write(
            &system,
            ask!(WriteRelations {
                write: groups.map(String::from).into()
            }),
        )
        .await?;
    for path in ["/a", "/elsewhere"] {
        shares
            .restrict(&system, ask!(Restrict { path: path.into() }))
            .await?;
    }
    shares
        .share(
            &system,
            ask!(Share {
                path: "/a".into(),
                with: "group:3".into(),
                role: Role::Editor
            }),
        )
        .await?;
    Ok((shares, zone.session(Context::new(Arc::new(ann)))))
}

async fn write(files: &Session, path: &str) {
    let options = WriteOptions {
        parents: true,
        ..WriteOptions::default()
    };
    files
        .write(path, noise(files.now().0 as usize, 4_096), options)
        .await
        .expect("a write");
}

/// The turn with the median ratio counts.
async fn compare(
    report: &mut Report,
    what: &str,
    (baseline, most): (&str, f64),
    turn: impl AsyncFn() -> (Duration, Duration),
) {
    let mut turns = Vec::new();
    for _ in 0..TURNS {
        let (with, without) = turn().await;
        turns.push((with.div_duration_f64(without), with, without));
    }
    turns.sort_by(|a, b| a.0.total_cmp(&b.0));
    let (ratio, with, without) = turns[TURNS / 2];
    report.row(
        format!("with roles: {what}, p50"),
        time(with),
        format!("{baseline} {}", time(without)),
        Some(ratio),
        &format!("<= {most}"),
        ratio <= most,
    );
}
