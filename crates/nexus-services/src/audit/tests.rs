//! Tests the size limit of the audit trail.

use nexus_api::ask;
use nexus_kernel::Timestamp;

use super::*;
use crate::authorizer::KeyAuthorizer;

/// The audit trail of refused requests is bounded. A flood of anonymous requests evicts only
/// anonymous entries.
#[tokio::test]
async fn strangers_push_out_only_their_own() {
    let folder = tempfile::tempdir().unwrap();
    let audit = Audit::new(folder.path().into(), Arc::new(KeyAuthorizer::new("root")));
    let refusal = |time| Refusal {
        time: Timestamp(time),
        actor: (time == 0).then(|| "user:ann".into()),
        key_id: None,
        request_id: None,
        operation: "read".into(),
        reason: "x".repeat(1 << 20),
    };
    (0..=9).for_each(|time| audit.note(&refusal(time)));
    for (actor, times) in [(None, &[9, 8, 7, 6, 5, 0][..]), (Some("ann".into()), &[0])] {
        let found = audit
            .list(&Context::system(), ask!(ListRefusals { actor }))
            .await;
        let found: Vec<_> = found.unwrap().iter().map(|one| one.time.0).collect();
        assert_eq!(found, times);
    }
}
