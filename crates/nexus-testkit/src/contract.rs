//! Turns the clauses of a contract into tests.

/// Generates one test per clause of the module `$suite`, or, given a name in the brackets, one test
/// that runs them all concurrently. `xtask` looks for the names of tests in the suite's own file.
#[doc(hidden)]
#[macro_export]
macro_rules! contract_tests {
    ($suite:ident [$test:ident] $make:expr => $($area:ident :: $clause:ident,)*) => {
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $test() {
            let mut clauses = Vec::new();
            $(
                let (store, keep) = $make;
                let clause = tokio::spawn($crate::$suite::$area::$clause(store));
                clauses.push((stringify!($clause), clause, keep));
            )*
            let mut broken = Vec::new();
            for (name, clause, _keep) in clauses {
                if clause.await.is_err() {
                    broken.push(name);
                }
            }
            assert!(broken.is_empty(), "these contract clauses failed: {broken:?}");
        }
    };
    ($suite:ident [] $make:expr => $($area:ident :: $clause:ident,)*) => {
        $(
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $clause() {
                let (store, _keep) = $make;
                $crate::$suite::$area::$clause(store).await;
            }
        )*
    };
}
