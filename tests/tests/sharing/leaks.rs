//! Checks that hidden files appear in no response, and that revoking access takes effect
//! immediately.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use futures::TryStreamExt;
use nexus_api::{Delegate, Restrict, Role, Share, Unshare, ask};
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_fs::{
    At, DiffTreeOptions, GlobQuery, GrepQuery, Ino, LineageQuery, ListOptions, LogQuery,
    MoveOptions, NewSnapshot, OpenMode, RemoveOptions, Session, SnapshotQuery, Stores,
    WriteOptions, Zone, ZoneConfig,
};
use nexus_kernel::{Durability, Kind, Metastore, Result, Revision, Timestamp};
use nexus_service_api::{
    Context, KeyService, NewKey, PrincipalKind, Rights, SystemClock, SystemEntropy,
};
use nexus_services::identity::{KeyParts, Keys};
use nexus_services::sharing::{Shares, SharingAuthorizer};
use nexus_testkit::metastore::{Faults, FaultyMetastore};
use nexus_tests::Random;

mod run_forks;
mod ways;

struct World {
    zone: Zone,
    keys: Keys,
    shares: Arc<Shares>,
    admin: Session,
    bob: Session,
}

impl World {
    async fn new() -> Result<Self> {
        Self::on(Arc::new(MemoryMetastore::new())).await
    }

    async fn on(metastore: Arc<dyn Metastore>) -> Result<Self> {
        let (clock, authorizer) = (
            Arc::new(SystemClock),
            Arc::new(SharingAuthorizer::new("root")),
        );
        let stores = Stores {
            metastore,
            objects: Arc::new(MemoryObjectStore::new(clock.clone())),
        };
        let zone = Zone::open(stores, authorizer.clone(), ZoneConfig::default()).await?;
        let keys = Keys::open(KeyParts {
            zone: "root".into(),
            settings: zone.settings(),
            authorizer: authorizer.clone(),
            clock: clock.clone(),
            entropy: Arc::new(SystemEntropy),
        })
        .await?;
        let shares = authorizer
            .open(
                &*zone.settings(),
                zone.places(),
                Arc::new(keys.clone()),
                clock,
            )
            .await?;
        let bob = NewKey {
            name: "bob".into(),
            kind: PrincipalKind::User,
            id: "bob".into(),
            zone: "root".into(),
            rights: Rights::ReadWrite,
            prefix: None,
            expires: None,
        };
        let bob = keys
            .authenticate(&keys.create(&Context::system(), bob).await?.secret)
            .await?;
        let (admin, bob) = (
            zone.session(Context::system()),
            zone.session(Context::new(Arc::new(bob))),
        );
        put(&admin, "/team/notes", "word").await?;
        Ok(Self {
            zone,
            keys,
            shares,
            admin,
            bob,
        })
    }

    async fn with_private() -> Result<Self> {
        Self::with_private_on(Arc::new(MemoryMetastore::new())).await
    }

    async fn with_private_on(metastore: Arc<dyn Metastore>) -> Result<Self> {
        let world = Self::on(metastore).await?;
        put(&world.admin, "/team/private/a", "word").await?;
        world
            .shares
            .restrict(
                &Context::system(),
                ask!(Restrict {
                    path: PRIVATE.into()
                }),
            )
            .await?;
        Ok(world)
    }

    async fn let_bob_in(&self, is_in: bool) {
        let (who, path, with) = (Context::system(), PRIVATE.to_owned(), "bob".to_owned());
        let done = match is_in {
            true => {
                self.shares
                    .share(
                        &who,
                        ask!(Share {
                            path,
                            with,
                            role: Role::Editor
                        }),
                    )
                    .await
            }
            false => {
                self.shares
                    .unshare(&who, ask!(Unshare { path, with }))
                    .await
            }
        };
        done.expect("an administrator may");
    }
}

const PRIVATE: &str = "/team/private";
const NAMES: [&str; 5] = ["a", "b", "a/b", "c", "c/a"];

async fn put(files: &Session, path: &str, text: &'static str) -> Result<()> {
    files
        .write(
            path,
            text.into(),
            WriteOptions {
                parents: true,
                ..WriteOptions::default()
            },
        )
        .await
        .map(drop)
}

/// Some change below `top`; its source may be anywhere.
async fn change(files: &Session, top: &str, [what, one, other, from]: [usize; 4]) -> Result<()> {
    let (path, moved) = (format!("{top}/{}", NAMES[one % 5]), MoveOptions::default());
    let source = format!("{}/{}", [top, PRIVATE][from % 2], NAMES[other % 5]);
    match what % 9 {
        0 | 1 => put(files, &path, ["word", "another word"][other % 2]).await,
        2 => files.rename(&source, &path, moved).await.map(drop),
        3 => files.copy(&source, &path, moved).await.map(drop),
        4 => files
            .remove(
                &source,
                RemoveOptions {
                    recursive: true,
                    ..RemoveOptions::default()
                },
            )
            .await
            .map(drop),
        5 => files
            .set_tags(&source, &["t".into()], &[], Durability::Sync)
            .await
            .map(drop),
        6 => files
            .hard_link(&source, &path, Durability::Sync)
            .await
            .map(drop),
        7 => files
            .create_snapshot(&source, NewSnapshot::default())
            .await
            .map(drop),
        _ => files.copy("/team/notes", &path, moved).await.map(drop),
    }
}

fn told<T, U: Debug>(found: Result<impl IntoIterator<Item = T>>, part: impl Fn(T) -> U) -> String {
    let sorted = found.map(|all| {
        let mut all: Vec<_> = all
            .into_iter()
            .map(|one| format!("{:?}", part(one)))
            .collect();
        all.sort();
        all
    });
    at_a_door(sorted)
}

/// No door tells the cause of an error.
fn at_a_door(answer: Result<impl Debug>) -> String {
    format!(
        "{:?}",
        answer.map_err(|error| (error.kind(), error.to_string()))
    )
}

/// All that can be asked, without revisions, times and numbers of inodes.
async fn answers(files: &Session, at: At) -> Vec<String> {
    let mut said = vec![
        told(
            files
                .find_by_tag("t", 99, None)
                .await
                .map(|page| page.entries),
            |entry| entry.path,
        ),
        told(
            files
                .snapshots(SnapshotQuery::default())
                .await
                .map(|page| page.snapshots),
            |snapshot| snapshot.path,
        ),
        told(
            files
                .log(LogQuery::default())
                .await
                .map(|page| page.records),
            |record| told(Ok(record.changes), |change| (change.path, change.old_path)),
        ),
        told(
            files
                .lineage("/team/notes", LineageQuery::default())
                .await
                .map(|found| found.entries),
            |entry| entry.file.path,
        ),
    ];
    let inside = NAMES.map(|name| format!("{PRIVATE}/{name}"));
    for path in inside
        .iter()
        .map(String::as_str)
        .chain(["/", "/team", PRIVATE])
    {
        let all = ListOptions {
            recursive: true,
            at: at.clone(),
            ..ListOptions::default()
        };
        let grep = GrepQuery {
            pattern: "word".into(),
            path: path.into(),
            at: at.clone(),
            ..GrepQuery::default()
        };
        let glob = GlobQuery {
            pattern: format!("{}/**", path.trim_end_matches('/')),
            at: at.clone(),
            ..GlobQuery::default()
        };
        let diff = files.diff_tree(
            path,
            At::Revision(Revision(1)),
            at.clone(),
            DiffTreeOptions::default(),
        );
        said.extend([
            told(
                files.list(path, all).await.map(|page| page.entries),
                |entry| entry.path,
            ),
            told(files.grep(grep).try_collect::<Vec<_>>().await, |found| {
                found.path
            }),
            told(files.glob(glob).try_collect::<Vec<_>>().await, |entry| {
                entry.path
            }),
            told(
                diff.await.map(|diff| diff.changes).map_err(|error| {
                    nexus_kernel::Error::new(error.kind(), error.message().to_owned())
                }),
                |change| (change.path, change.below),
            ),
            told(files.read(path, at.clone()).await.map(Some), |file| {
                file.bytes
            }),
            told(files.versions(path, 9, None).await, |version| version.etag),
            told(files.duplicates(path, 0, 9).await, |set| set),
            at_a_door(files.usage(path, at.clone()).await),
        ]);
    }
    said
}

/// Whatever is done in a directory that is hidden from somebody, they get the same answers, errors and counts
/// as in a zone without it, of today and of the past.
#[tokio::test]
async fn what_is_hidden_is_not_there() -> Result<()> {
    for seed in 0..nexus_tests::widened(4) as u64 {
        let mut random = Random::new(seed);
        let (with, without) = (World::with_private().await?, World::new().await?);
        let mut draw = || [0; 4].map(|_| random.below(90));
        let mut then = (At::Latest, At::Latest);
        for round in 0..6 {
            for _ in 0..8 {
                _ = change(&with.admin, PRIVATE, draw()).await;
                let drawn = draw();
                let (one, other) = (
                    change(&with.bob, "/team", drawn).await,
                    change(&without.bob, "/team", drawn).await,
                );
                assert_eq!(at_a_door(one), at_a_door(other), "seed {seed}: {drawn:?}");
            }
            let now = (
                At::Revision(with.admin.revision().await?),
                At::Revision(without.admin.revision().await?),
            );
            for (one, other) in [(At::Latest, At::Latest), std::mem::replace(&mut then, now)] {
                let both = answers(&with.bob, one)
                    .await
                    .into_iter()
                    .zip(answers(&without.bob, other).await);
                for (i, (one, other)) in both.enumerate() {
                    assert_eq!(one, other, "seed {seed}, round {round}, answer {i}");
                }
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn neither_an_inode_nor_a_link_nor_an_open_file_leads_around_a_role() -> Result<()> {
    let world = World::with_private().await?;
    let World { admin, bob, .. } = &world;
    let ino = admin.stat("/team/private/a", At::Latest).await?.ino;
    world.let_bob_in(true).await;
    let open = bob.open_handle(ino, OpenMode::ReadWrite).await?;
    bob.symlink("/team/private/a", "/in", Durability::Sync)
        .await?;
    bob.symlink("/team/notes", "/team/private/out", Durability::Sync)
        .await?;
    world.let_bob_in(false).await;
    let mut refusals = vec![
        open.read(0, 9).await.err(),
        open.write(0, "x".into()).await.err(),
        bob.read("/in", At::Latest).await.err(),
        bob.read("/team/private/out", At::Latest).await.err(),
        bob.lookup(bob.lookup(Ino::ROOT, "team").await?.ino, "private")
            .await
            .err(),
    ];
    admin
        .remove("/team/private/a", RemoveOptions::default())
        .await?;
    refusals.push(bob.open_handle(ino, OpenMode::Read).await.err());
    for refusal in refusals {
        assert_eq!(refusal.map(|error| error.kind()), Some(Kind::NotFound));
    }
    Ok(())
}

#[tokio::test]
async fn what_an_agent_is_doing_ends_with_the_key_that_delegated() -> Result<()> {
    let World {
        zone,
        keys,
        bob,
        shares: _shares,
        ..
    } = World::new().await?;
    let asked = ask!(Delegate {
        agent: "fixer".into(),
        path: "/".into(),
        until: Timestamp(i64::MAX)
    });
    let agent = keys
        .authenticate(&keys.delegate(bob.context(), asked).await?.secret)
        .await?;
    let agent = zone.session(Context::new(Arc::new(agent)));
    agent.revision().await?;
    keys.revoke(
        &Context::system(),
        bob.context().principal.key_id.as_deref().unwrap(),
    )
    .await?;
    assert_eq!(
        agent.revision().await.unwrap_err().kind(),
        Kind::Unauthenticated
    );
    Ok(())
}

/// No read is allowed that began after a role was taken away and ended before it was given again.
#[tokio::test(flavor = "multi_thread", worker_threads = 8)]
async fn no_read_is_allowed_by_a_role_that_has_ended() -> Result<()> {
    const TURNS: u64 = 2 * 300;
    let world = World::with_private().await?;
    // Even while he is out.
    let turn = Arc::new(AtomicU64::new(0));
    let judged = Arc::new(tokio::sync::watch::Sender::new(0));
    let mut readers = tokio::task::JoinSet::new();
    for _ in 0..8 {
        let (bob, turn, judged) = (world.bob.clone(), Arc::clone(&turn), Arc::clone(&judged));
        readers.spawn(async move {
            let mut stale = 0;
            while let before @ ..TURNS = turn.load(SeqCst) {
                let allowed = bob.read("/team/private/a", At::Latest).await.is_ok();
                if before % 2 == 0 && turn.load(SeqCst) == before {
                    stale += u64::from(allowed);
                    judged.send_replace(before);
                }
                tokio::task::yield_now().await;
            }
            stale
        });
    }
    while let out @ ..TURNS = turn.load(SeqCst) {
        judged
            .subscribe()
            .wait_for(|turn| *turn == out)
            .await
            .unwrap();
        turn.fetch_add(1, SeqCst);
        world.let_bob_in(true).await;
        world.bob.read("/team/private/a", At::Latest).await?;
        world.let_bob_in(false).await;
        turn.fetch_add(1, SeqCst);
    }
    assert_eq!(readers.join_all().await, [0; 8]);
    Ok(())
}

/// Wherever a revocation breaks off, nobody reads by a role that the store has lost, and after a restart the
/// index and the log agree on it.
#[tokio::test]
async fn a_revocation_is_whole_wherever_it_breaks_off() -> Result<()> {
    let mut outcomes = std::collections::BTreeSet::new();
    for seed in 0..40 {
        let store = Arc::new(FaultyMetastore::new(
            Arc::new(MemoryMetastore::new()),
            seed,
            Faults::OFF,
        ));
        let reads =
            async |world: &World| world.bob.read("/team/private/a", At::Latest).await.is_ok();
        let world = World::with_private_on(store.clone()).await?;
        world.let_bob_in(true).await;
        store.set_faults(Faults {
            before_per_mille: 200,
            after_per_mille: 500,
            ..Faults::OFF
        });
        let unshare = ask!(Unshare {
            path: PRIVATE.into(),
            with: "bob".into()
        });
        let acknowledged = world
            .shares
            .unshare(&Context::system(), unshare)
            .await
            .is_ok();
        store.heal();
        let before_restart = reads(&world).await;
        drop(world);

        let world = World::on(store).await?;
        let query = LogQuery {
            operation: Some("relations".into()),
            newest_first: true,
            ..LogQuery::default()
        };
        let logged = world.admin.log(query).await?.records[0].service_rows[0].removed;
        assert_eq!(
            [before_restart, reads(&world).await],
            [!logged; 2],
            "seed {seed}"
        );
        outcomes.insert((acknowledged, logged));
    }
    assert_eq!(
        outcomes,
        [(false, false), (false, true), (true, true)].into()
    );
    Ok(())
}

/// Zanzibar's new enemy: who was taken off reads nothing that is written afterwards, nor the state in which
/// they were still on.
#[tokio::test]
async fn a_new_enemy_reads_no_state() -> Result<()> {
    let (world, file) = (World::with_private().await?, "/team/private/a");
    world.let_bob_in(true).await;
    let friendly = At::Revision(world.admin.revision().await?);
    world.bob.read(file, friendly.clone()).await?;
    world.let_bob_in(false).await;
    put(&world.admin, file, "about bob").await?;
    for at in [
        friendly,
        At::Revision(world.admin.revision().await?),
        At::Latest,
    ] {
        assert_eq!(
            world.bob.read(file, at).await.unwrap_err().kind(),
            Kind::NotFound
        );
    }
    Ok(())
}
