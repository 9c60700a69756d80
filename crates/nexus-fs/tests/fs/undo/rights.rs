//! Tests what a read-only caller, or a caller that is confined to one subtree, can undo and learn.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_fs::{
    At, OnConflict, RestoreOptions, Session, Stores, UndoOptions, UndoWhat, Zone, ZoneConfig,
};
use nexus_kernel::{Durability, Error, Kind, Result};
use nexus_service_api::{Action, Authorizer, Context, Principal, PrincipalKind, Target};

use super::blame::{blame, sessions};
use super::common::{cleared, keep_nothing, operation, refused, remove, rename, snapshot};
use crate::support::{memory_stores, put, text};

/// Users may do anything at and below `/team`; agents may read there.
struct Team;

impl Team {
    fn allows(who: &Context, action: Action, path: &str) -> bool {
        let below = path.strip_prefix("/team");
        let within = below.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        let reads = matches!(action, Action::Read | Action::Stat);
        match who.principal.kind {
            PrincipalKind::System => true,
            PrincipalKind::User => within || (action == Action::Stat && path == "/"),
            _ => reads && (within || path == "/"),
        }
    }
}

#[async_trait]
impl Authorizer for Team {
    async fn authorize(&self, who: &Context, action: Action, target: Target<'_>) -> Result<()> {
        if Self::allows(who, action, target.path) {
            return Ok(());
        }
        Err(Error::denied("only /team is yours").with("path", target.path))
    }

    async fn visible(&self, who: &Context, targets: &[Target<'_>]) -> Result<Vec<bool>> {
        let seen = |target: &Target<'_>| Self::allows(who, Action::Stat, target.path);
        Ok(targets.iter().map(seen).collect())
    }

    async fn sees_all_below(&self, who: &Context, target: Target<'_>) -> bool {
        Self::allows(who, Action::Read, target.path)
    }
}

struct Callers {
    stores: Stores,
    _zone: Zone,
    system: Session,
    user: Session,
    reader: Session,
}

async fn callers() -> Callers {
    let stores = memory_stores();
    let zone = Zone::open(stores.clone(), Arc::new(Team), ZoneConfig::default());
    let zone = zone.await.unwrap();
    let caller = |kind, id: &str| {
        let principal = Principal {
            kind,
            id: id.to_owned(),
            ..Principal::system()
        };
        zone.session(Context::new(Arc::new(principal)))
    };
    Callers {
        system: zone.session(Context::system()),
        user: caller(PrincipalKind::User, "ada"),
        reader: caller(PrincipalKind::Agent, "reader"),
        _zone: zone,
        stores,
    }
}

#[tokio::test]
async fn who_may_only_read_undoes_and_restores_nothing() {
    let Callers { system, reader, .. } = &callers().await;
    put(system, "/team/a", "1").await;
    let first = system.revision().await.unwrap();
    put(system, "/team/a", "2").await;
    let second = system.revision().await.unwrap();
    refused(reader.undo(operation(second)).await, Kind::PermissionDenied);
    let restored = reader.restore("/team", At::Revision(first), RestoreOptions::default());
    refused(restored.await, Kind::PermissionDenied);
    assert_eq!(text(system, "/team/a").await, "2");
}

#[tokio::test]
async fn what_is_out_of_sight_is_not_undone_and_not_told() {
    let Callers { system, user, .. } = &callers().await;
    put(system, "/secret/a", "1").await;
    put(system, "/team/a", "1").await;
    let before = system.revision().await.unwrap();
    put(system, "/secret/a", "2").await;
    let hidden = system.revision().await.unwrap();
    put(system, "/team/a", "2").await;
    rename(system, "/secret", "/team/secret").await;
    rename(system, "/team/secret", "/secret").await;
    let newest = system.revision().await.unwrap();
    refused(user.undo(operation(hidden)).await, Kind::NotFound);
    let range = UndoWhat::Range {
        from: before.next(),
        to: newest,
    };
    let report = user.undo(UndoOptions::new(range)).await.unwrap();
    assert_eq!(text(system, "/team/a").await, "1");
    assert_eq!(text(system, "/secret/a").await, "2");
    assert!(!format!("{report:?}").contains("secret"), "{report:?}");
}

#[tokio::test]
async fn a_conflict_tells_nothing_of_where_a_file_went_out_of_sight() {
    let Callers { system, user, .. } = &callers().await;
    put(system, "/team/a", "1").await;
    put(user, "/team/a", "2").await;
    let ours = user.revision().await.unwrap();
    put(system, "/secret/b", "1").await;
    rename(system, "/team/a", "/secret/a").await;
    put(system, "/secret/a", "3").await;
    for on_conflict in [OnConflict::Abort, OnConflict::Skip, OnConflict::Force] {
        let dry_run = UndoOptions {
            dry_run: true,
            on_conflict,
            ..operation(ours)
        };
        let told = format!("{:?}", user.undo(dry_run).await.unwrap());
        assert!(!told.contains("secret"), "{told}");
        assert!(told.contains("/team/a"), "{told}");
    }
    let force = UndoOptions {
        on_conflict: OnConflict::Force,
        ..operation(ours)
    };
    let done = user.undo(force).await.unwrap();
    assert_eq!(done.revisions, []);
    assert_eq!(text(system, "/secret/a").await, "3");
    // Something could be undone there, but not by this caller.
    put(user, "/team/b", "2\n").await;
    let ours = user.revision().await.unwrap();
    rename(system, "/team/b", "/secret/c").await;
    put(system, "/secret/c", "2\n3\n").await;
    let force = UndoOptions {
        on_conflict: OnConflict::Force,
        ..operation(ours)
    };
    let error = refused(user.undo(force).await, Kind::PermissionDenied);
    assert!(!error.to_string().contains("secret"), "{error}");
    assert_eq!(text(system, "/secret/c").await, "2\n3\n");
}

/// Who may not see where a file went gets it back neither by a link nor by its content.
#[tokio::test]
async fn what_was_moved_out_of_sight_is_not_linked_back() {
    for written in [false, true] {
        let Callers { system, user, .. } = &callers().await;
        put(system, "/secret/a", "1").await;
        put(system, "/team/x", "1").await;
        let from = rename(user, "/team/x", "/team/y").await;
        let mut to = rename(system, "/team/y", "/secret/y").await;
        put(system, "/secret/y", "2").await;
        if written {
            to = system.revision().await.unwrap();
        }
        for on_conflict in [OnConflict::Abort, OnConflict::Skip, OnConflict::Force] {
            let what = UndoWhat::Range { from, to };
            let options = UndoOptions {
                on_conflict,
                ..UndoOptions::new(what)
            };
            let told = format!("{:?}", user.undo(options).await);
            assert!(!told.contains("secret"), "{told}");
            assert!(
                !system.exists("/team/x", At::Latest).await.unwrap(),
                "{told}"
            );
            assert_eq!(text(system, "/secret/y").await, "2");
        }
    }
}

/// That there is an operation out of sight, and who undid it, is not told.
#[tokio::test]
async fn an_operation_out_of_sight_is_as_good_as_none() {
    let Callers { system, user, .. } = &callers().await;
    put(system, "/team/a", "1").await;
    put(system, "/secret/a", "1").await;
    let hidden = system.revision().await.unwrap();
    let told = refused(user.undo(operation(hidden)).await, Kind::NotFound);
    system.undo(operation(hidden)).await.unwrap();
    let undone = refused(user.undo(operation(hidden)).await, Kind::NotFound);
    assert_eq!(undone.to_string(), told.to_string());
}

/// Nothing is brought back, not even out of sight, for who may not have it.
#[tokio::test]
async fn who_may_only_read_makes_a_zone_write_nothing() {
    let Callers {
        system,
        reader,
        stores,
        ..
    } = &callers().await;
    put(system, "/team/d/a", "1").await;
    put(system, "/team/d/e/b", "1").await;
    let by = remove(system, "/team/d").await;
    cleared(stores).await;
    let before = system.revision().await.unwrap();
    refused(reader.undo(operation(by)).await, Kind::PermissionDenied);
    assert_eq!(system.revision().await.unwrap(), before);
}

#[tokio::test]
async fn a_hard_link_comes_back_only_for_a_caller_who_may_change_the_file() {
    for (removed, is_purged) in [
        ("/team/d/link", false),
        ("/team/d", false),
        ("/team/d", true),
    ] {
        let Callers {
            system,
            user,
            stores,
            ..
        } = &callers().await;
        let link = async |path| {
            system
                .hard_link("/vault/a", path, Durability::Sync)
                .await
                .unwrap()
        };
        put(system, "/vault/a", "shared").await;
        put(system, "/team/d/other", "1").await;
        link("/team/d/link").await;
        let point = At::Revision(system.revision().await.unwrap());
        let removal = remove(user, removed).await;
        if is_purged {
            cleared(stores).await;
        }
        refused(
            user.restore("/team", point, RestoreOptions::default())
                .await,
            Kind::PermissionDenied,
        );
        let error = refused(user.undo(operation(removal)).await, Kind::PermissionDenied);
        assert!(!error.to_string().contains("vault"), "{error}");

        link("/team/again").await;
        user.undo(operation(removal)).await.unwrap();
        assert_eq!(text(user, "/team/d/link").await, "shared");
    }
}

#[tokio::test]
async fn a_directory_does_not_bring_back_versions_written_through_a_deleted_hard_link() {
    for (first, second) in [("/vault/a", "/team/d/a"), ("/team/d/a", "/vault/a")] {
        for (is_edited, is_purged) in [(true, true), (true, false), (false, true), (false, false)] {
            let Callers {
                system,
                user,
                stores,
                ..
            } = &callers().await;
            for path in ["/vault/other", "/team/d/other", first] {
                put(system, path, "old").await;
            }
            let linked = system.hard_link(first, second, Durability::Sync);
            linked.await.unwrap();
            put(user, "/team/d/a", "shared").await;
            let removal = remove(user, "/team/d").await;
            if is_purged {
                cleared(stores).await;
            }
            if is_edited {
                put(system, "/vault/a", "secret").await;
            }
            remove(system, "/vault/a").await;
            let dry_run = UndoOptions {
                dry_run: true,
                ..operation(removal)
            };
            assert_eq!(user.undo(dry_run).await.is_err(), is_edited);
            let undone = user.undo(operation(removal)).await;
            if is_edited {
                refused(undone, Kind::PermissionDenied);
            } else {
                undone.unwrap();
                assert_eq!(text(user, "/team/d/a").await, "shared");
            }
        }
    }
}

#[tokio::test]
async fn what_was_deleted_in_a_forbidden_place_does_not_come_back_with_its_versions() {
    for (moved, edited) in [("/team/d/a", "/vault/x"), ("/team/d", "/vault/x/a")] {
        for removed in ["/vault/x", "/vault"] {
            let Callers {
                system,
                user,
                stores,
                ..
            } = &callers().await;
            put(system, "/team/d/a", "shared").await;
            put(system, "/vault/other", "1").await;
            let point = At::Revision(system.revision().await.unwrap());
            rename(system, moved, "/vault/x").await;
            put(system, edited, "secret").await;
            remove(system, removed).await;
            cleared(stores).await;
            refused(
                user.restore("/team", point, RestoreOptions::default())
                    .await,
                Kind::PermissionDenied,
            );
        }
    }
}

#[tokio::test]
async fn the_last_place_of_a_deleted_entry_includes_later_moves_of_its_ancestors() {
    for is_purged in [false, true] {
        let Callers {
            system,
            user,
            stores,
            ..
        } = &callers().await;
        put(system, "/team/d/a", "shared").await;
        let point = At::Revision(system.revision().await.unwrap());
        put(system, "/team/e/other", "1").await;
        rename(system, "/team/d", "/team/e/d").await;
        rename(system, "/team/e", "/vault").await;
        put(system, "/vault/d/a", "secret").await;
        remove(system, "/vault").await;
        if is_purged {
            cleared(stores).await;
        }
        let restored = user.restore("/team", point, RestoreOptions::default());
        refused(restored.await, Kind::PermissionDenied);
    }
}

#[tokio::test]
async fn only_an_administrator_restores_an_entry_whose_last_place_is_unknown() {
    for is_collected in [false, true] {
        let Callers {
            system,
            user,
            stores,
            ..
        } = &callers().await;
        put(user, "/team/a", "1").await;
        snapshot(user, "/team", "start").await;
        put(user, "/team/first/other", "2").await;
        rename(user, "/team/a", "/team/first/a").await;
        rename(user, "/team/first", "/team/second").await;
        // This keeps the file's last state, but neither the first nor the last of its directory.
        snapshot(user, "/team", "middle").await;
        rename(user, "/team/second", "/team/last").await;
        remove(user, "/team/last").await;
        cleared(stores).await;
        put(user, "/team/later", "3").await;

        let restore = async |caller: &Session| {
            let start = At::Snapshot("start".into());
            caller
                .restore("/team", start, RestoreOptions::default())
                .await
        };
        if is_collected {
            keep_nothing(system, "/**").await;
            let error = refused(restore(user).await, Kind::PermissionDenied);
            assert!(error.to_string().contains("no longer known"), "{error}");
            restore(system).await.unwrap();
        } else {
            restore(user).await.unwrap();
        }
        assert_eq!(text(user, "/team/a").await, "1");
    }
}

#[tokio::test]
async fn what_was_moved_and_deleted_within_reach_comes_back() {
    let Callers { user, stores, .. } = &callers().await;
    put(user, "/team/d/a", "1").await;
    let point = At::Revision(user.revision().await.unwrap());
    put(user, "/team/trash/other", "2").await;
    rename(user, "/team/d", "/team/trash/d").await;
    remove(user, "/team/trash").await;
    cleared(stores).await;
    user.restore("/team", point, RestoreOptions::default())
        .await
        .unwrap();
    assert_eq!(text(user, "/team/d/a").await, "1");
}

#[tokio::test]
async fn hard_links_that_were_edited_before_their_directory_was_deleted_come_back() {
    let Callers { user, stores, .. } = &callers().await;
    put(user, "/team/d/a", "1").await;
    let linked = user.hard_link("/team/d/a", "/team/d/b", Durability::Sync);
    linked.await.unwrap();
    let point = At::Revision(user.revision().await.unwrap());
    rename(user, "/team/d", "/team/e").await;
    put(user, "/team/e/a", "2").await;
    remove(user, "/team/e").await;
    cleared(stores).await;
    let restored = user.restore("/team", point, RestoreOptions::default());
    restored.await.unwrap();
    assert_eq!(text(user, "/team/d/b").await, "1");
}

#[tokio::test]
async fn blame_ends_where_the_caller_may_not_read() {
    let Callers { system, user, .. } = &callers().await;
    put(system, "/private/f", "one\nsecret\n").await;
    put(system, "/private/f", "one\ntwo\n").await;
    put(system, "/team/other", "").await;
    rename(system, "/private/f", "/team/f").await;
    put(user, "/team/f", "one\ntwo\nthree\n").await;
    let all = blame(system, "/team/f", None).await;
    assert_eq!(all.origins.len(), 3);
    let seen = blame(user, "/team/f", None).await;
    assert_eq!(sessions(&seen), ["^hidden", "^hidden", ""]);
    assert!(!format!("{seen:?}").contains("private"), "{seen:?}");
}
