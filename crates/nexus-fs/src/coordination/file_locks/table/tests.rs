use futures::poll;

use super::{FileLocks, OtherReleases, Refused};
use crate::coordination::file_locks::FileLockKind::{Fcntl, Flock};
use crate::coordination::file_locks::{FILE_LOCKS_MAX, FileLock, FileLockKind};
use crate::types::Ino;

const FILE: Ino = Ino(7);

fn lock(kind: FileLockKind, owner: u64, exclusive: bool) -> FileLock {
    FileLock {
        kind,
        owner,
        range: 0..u64::MAX,
        exclusive,
        process: 1,
    }
}

#[tokio::test]
async fn who_waits_hears_when_nobody_is_in_the_way() {
    let locks = FileLocks::default();
    let (one, other) = (locks.join(), locks.join());
    for kind in [Flock, Fcntl] {
        let exclusive = lock(kind, 1, true);
        locks.take(one, FILE, &exclusive).unwrap();
        assert_eq!(locks.take(other, FILE, &exclusive), Err(Refused::Locked));
        let mut free = Box::pin(locks.free(other, FILE, &exclusive));
        assert!(poll!(&mut free).is_pending());
        // Releasing only part of the range does not wake the waiter.
        let half = FileLock {
            range: 0..9,
            ..exclusive.clone()
        };
        assert_eq!(locks.release(one, FILE, &half), Ok(true));
        assert!(poll!(&mut free).is_pending());
        assert_eq!(locks.release(one, FILE, &exclusive), Ok(false));
        free.await.unwrap();
    }
    let table = locks.0.lock();
    assert!(table.waiting.is_empty() && table.files.is_empty());
}

#[test]
fn the_two_kinds_mean_nothing_to_each_other() {
    let locks = FileLocks::default();
    let one = locks.join();
    locks.take(one, FILE, &lock(Flock, 1, true)).unwrap();
    locks.take(one, FILE, &lock(Fcntl, 2, true)).unwrap();
    let refused = locks.take(one, FILE, &lock(Fcntl, 1, true));
    assert_eq!(refused, Err(Refused::Locked));
}

#[test]
fn two_who_share_a_flock_and_want_it_alone_are_not_in_each_others_way_for_ever() {
    let locks = FileLocks::default();
    let one = locks.join();
    for owner in [1, 2] {
        locks.take(one, FILE, &lock(Flock, owner, false)).unwrap();
    }
    let first = locks.take(one, FILE, &lock(Flock, 1, true));
    assert_eq!(first, Err(Refused::Locked));
    locks.take(one, FILE, &lock(Flock, 2, true)).unwrap();
}

/// An `fcntl` lock that is not granted leaves the one that its owner has.
#[test]
fn who_does_not_get_a_range_alone_goes_on_sharing_it() {
    let locks = FileLocks::default();
    let one = locks.join();
    for owner in [1, 2] {
        locks.take(one, FILE, &lock(Fcntl, owner, false)).unwrap();
    }
    let refused = locks.take(one, FILE, &lock(Fcntl, 1, true));
    assert_eq!(refused, Err(Refused::Locked));
    let refused = locks.take(one, FILE, &lock(Fcntl, 2, true));
    assert_eq!(refused, Err(Refused::Locked));
}

#[tokio::test]
async fn who_would_wait_for_ever_is_told() {
    let locks = FileLocks::default();
    let (one, other) = (locks.join(), locks.join());
    for owner in [1, 2] {
        locks.take(one, FILE, &lock(Fcntl, owner, false)).unwrap();
    }
    let exclusive = [1, 2].map(|owner| lock(Fcntl, owner, true));
    let mut first = Box::pin(locks.free(one, FILE, &exclusive[0]));
    assert!(poll!(&mut first).is_pending());
    let second = locks.free(one, FILE, &exclusive[1]).await;
    assert_eq!(second, Err(Refused::Deadlock));
    // A third who waits for them is in no circle.
    let mut third = Box::pin(locks.free(other, FILE, &exclusive[0]));
    assert!(poll!(&mut third).is_pending());
    locks.release(one, FILE, &exclusive[1]).unwrap();
    first.await.unwrap();
}

#[tokio::test]
async fn the_locks_of_a_locker_go_with_it() {
    let locks = FileLocks::default();
    let (one, other) = (locks.join(), locks.join());
    for kind in [Flock, Fcntl] {
        locks.take(one, FILE, &lock(kind, 1, true)).unwrap();
    }
    let wanted = lock(Flock, 1, true);
    let mut free = Box::pin(locks.free(other, FILE, &wanted));
    assert!(poll!(&mut free).is_pending());
    locks.leave(one);
    free.await.unwrap();
    assert_eq!(locks.take(other, FILE, &wanted), Ok(OtherReleases::Some));
    locks.leave(other);
    let table = locks.0.lock();
    assert!(table.files.is_empty() && table.lockers.is_empty());
}

/// What one has given back, others hear of once, and it does not itself.
#[test]
fn who_takes_a_lock_hears_whether_others_gave_one_back() {
    let locks = FileLocks::default();
    let (one, other) = (locks.join(), locks.join());
    let exclusive = lock(Flock, 1, true);
    let turns = [
        (one, OtherReleases::None),
        (one, OtherReleases::None),
        (other, OtherReleases::Some),
        (other, OtherReleases::None),
        (one, OtherReleases::Some),
        (one, OtherReleases::None),
        (other, OtherReleases::Some),
    ];
    for (locker, news) in turns {
        assert_eq!(locks.take(locker, FILE, &exclusive), Ok(news));
        locks.release(locker, FILE, &exclusive).unwrap();
    }
}

#[test]
fn a_locker_has_so_many_locks_and_no_more() {
    let locks = FileLocks::default();
    let (one, other) = (locks.join(), locks.join());
    let bytes = |at: u64| FileLock {
        range: 4 * at..4 * at + 3,
        ..lock(Fcntl, 1, true)
    };
    // To take them one after the other would take long.
    locks.0.lock().lockers.get_mut(&one).unwrap().locks = FILE_LOCKS_MAX - 1;
    locks.take(one, FILE, &bytes(0)).unwrap();
    assert_eq!(locks.take(one, FILE, &bytes(1)), Err(Refused::TooMany));
    locks.take(other, FILE, &bytes(1)).unwrap();
    let middle = FileLock {
        range: 1..2,
        ..bytes(0)
    };
    let refused = locks.release(one, FILE, &middle);
    assert_eq!(refused, Err(Refused::TooMany));
    locks.release(one, FILE, &bytes(0)).unwrap();
    locks.take(one, FILE, &bytes(2)).unwrap();
}
