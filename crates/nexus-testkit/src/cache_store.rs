//! The contract test suite for [`CacheStore`]. It assumes that the store under test has enough
//! capacity, and so does not evict entries early.
//!
//! Each clause of the contract is one function in a submodule. A driver that invokes
//! [`cache_store_contract!`](crate::cache_store_contract) gets one named test per clause.
#![expect(clippy::unwrap_used, reason = "the clauses are tests")]

use std::sync::Arc;
use std::time::Duration;

use nexus_store_api::CacheStore;

pub mod channels;
pub mod counters;
pub mod entries;

/// The store under test.
pub type Store = Arc<dyn CacheStore>;

/// A time to live that is longer than any test.
const HOUR: Duration = Duration::from_secs(3600);

/// Generates the contract tests for `CacheStore`: one `#[tokio::test]` per clause. The expression
/// is evaluated once per test. It must return a pair: an `Arc` of a new, empty store, and any value
/// that must stay alive while the store is in use.
///
/// ```ignore
/// cache_store_contract!((Arc::new(MemoryCacheStore::new(1 << 20)), ()));
/// ```
///
/// For a server that is slow to start, write `in_one_test SERVER, OPEN`. The async closure `OPEN`
/// receives the server and the name of a clause, and returns an empty store.
#[macro_export]
macro_rules! cache_store_contract {
    (in_one_test $server:expr, $open:expr) => {
        $crate::cache_store_contract!(@clauses in_one_test $server, $open);
    };
    (in_one_test $server:expr, $open:expr => $($area:ident :: $clause:ident,)*) => {
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn the_contract_holds() {
            let (server, open) = ($server, $open);
            $(
                let store = open(&server, stringify!($clause)).await;
                $crate::cache_store::$area::$clause(store).await;
            )*
        }
    };
    (@clauses $($how:tt)*) => {
        $crate::cache_store_contract! { $($how)* =>
            entries::what_was_set_is_read,
            entries::what_was_deleted_is_gone,
            entries::an_entry_is_gone_after_its_time,
            entries::another_value_than_expected_stays,
            entries::one_of_many_who_expect_the_same_wins,
            entries::what_is_too_long_is_forgotten_at_once,
            counters::counts_of_many_add_up,
            counters::a_counter_begins_anew_after_its_time,
            counters::what_is_no_counter_stays,
            counters::a_counter_ends_where_numbers_do,
            channels::everybody_who_listens_hears_all_in_order,
        }
    };
    ($make:expr) => {
        $crate::cache_store_contract!(@clauses $make);
    };
    ($make:expr => $($clauses:tt)*) => {
        $crate::contract_tests! { cache_store [] $make => $($clauses)* }
    };
}

/// Waits until the entry for `key` has expired.
async fn forgotten(store: &Store, key: &str) {
    let look = async {
        while store.get(key).await.is_some() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let looked = tokio::time::timeout(Duration::from_secs(30), look).await;
    looked.expect("the entry should expire when its time to live ends");
}
