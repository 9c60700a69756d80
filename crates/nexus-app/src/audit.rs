//! Notes who asks, whether they wait on purpose, and refusals as they leave a door.
//!
//! Those not where they are decided: the authorizer also says no to each entry that a search or the log leaves out.

use std::cell::RefCell;
use std::error::Error as _;
use std::sync::Arc;

use nexus_kernel::{Error, Kind};
use nexus_service_api::Principal;
use nexus_services::identity::BEARER;

const REASON_LETTERS_MAX: usize = 1_000;
/// Of one request that asks for many things.
const REASONS_MAX: usize = 100;

/// What has come up while a request was answered.
#[derive(Default)]
pub struct Noted {
    /// The caller, once the credential has been checked.
    pub who: Option<Arc<Principal>>,
    /// The refusals.
    pub reasons: Vec<Reason>,
    waits: bool,
}

/// Why a request was refused.
pub struct Reason {
    /// The error, shortened.
    pub text: String,
    /// Of a key that is no longer in force.
    pub bearer: Option<String>,
}

tokio::task_local! {
    static NOTED: RefCell<Noted>;
}

/// Awaits an answer, and collects what is noted meanwhile.
pub async fn noting<T>(answer: impl Future<Output = T>) -> (T, Noted) {
    NOTED
        .scope(RefCell::default(), async {
            (answer.await, NOTED.with(RefCell::take))
        })
        .await
}

/// Notes who asks.
pub fn note_caller(who: &Arc<Principal>) {
    _ = NOTED.try_with(|noted| noted.borrow_mut().who = Some(Arc::clone(who)));
}

/// A request that has asked to wait for something is not slow, however long it takes.
pub fn note_wait(on_purpose: bool) {
    _ = NOTED.try_with(|noted| noted.borrow_mut().waits |= on_purpose);
}

/// Whether the request has asked to wait.
pub fn waits_on_purpose() -> bool {
    NOTED
        .try_with(|noted| noted.borrow().waits)
        .unwrap_or(false)
}

/// Who asks, once that is known.
pub fn actor() -> Option<String> {
    NOTED
        .try_with(|noted| noted.borrow().who.as_deref().map(Principal::actor))
        .ok()?
}

/// Nothing is noted of a stream that has begun.
pub fn note(error: &Error) {
    _ = NOTED.try_with(|noted| {
        let reasons = &mut noted.borrow_mut().reasons;
        if reasons.len() < REASONS_MAX {
            reasons.extend(reason(error));
        }
    });
}

/// Why somebody was refused, also if they were told that nothing is there; none for other errors.
pub fn reason(error: &Error) -> Option<Reason> {
    let causes = std::iter::successors(Some(error), |error| (*error).source()?.downcast_ref());
    let refusals = causes
        .filter(|error| matches!(error.kind(), Kind::PermissionDenied | Kind::Unauthenticated));
    let deepest = refusals.last()?;
    Some(Reason {
        text: deepest
            .to_string()
            .chars()
            .take(REASON_LETTERS_MAX)
            .collect(),
        bearer: deepest.fact(BEARER).map(str::to_owned),
    })
}
