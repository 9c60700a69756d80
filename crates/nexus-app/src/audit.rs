//! Per-request audit data: the caller, whether the request waits deliberately, and the reasons for
//! any denial of access.
//!
//! A denial is recorded when a protocol returns it to the client, not when the authorizer decides
//! it, because the authorizer also denies each entry that a search or a read of the operation log
//! filters out.

use std::cell::RefCell;
use std::error::Error as _;
use std::sync::Arc;

use nexus_api::Refusal;
use nexus_kernel::{Error, Kind};
use nexus_service_api::Principal;
use nexus_services::identity::BEARER;

const REASON_LETTERS_MAX: usize = 1_000;
/// The maximum number of reasons recorded for one request, which may be a batch.
const REASONS_MAX: usize = 100;

/// The audit data collected while a request was handled.
#[derive(Default)]
pub struct Noted {
    /// The caller, once the credential has been checked.
    pub who: Option<Arc<Principal>>,
    /// The reasons for which access was denied.
    pub reasons: Vec<Reason>,
    waits: bool,
}

/// The reason why a request was denied.
pub struct Reason {
    /// The error message, truncated.
    pub text: String,
    /// The holder of the key, if the request used a key that is no longer valid.
    pub bearer: Option<String>,
}

tokio::task_local! {
    static NOTED: RefCell<Noted>;
    static FOR_LEADER: RefCell<Vec<Refusal>>;
}

/// Awaits the `answer` of a follower, which has no audit trail, and returns it with its refusals.
pub async fn collecting_refusals<T>(answer: impl Future<Output = T>) -> (T, Vec<Refusal>) {
    let collecting = async { (answer.await, FOR_LEADER.with(RefCell::take)) };
    FOR_LEADER.scope(RefCell::default(), collecting).await
}

pub(crate) fn keep_for_leader(refusal: Refusal) {
    _ = FOR_LEADER.try_with(|all| all.borrow_mut().push(refusal));
}

/// Awaits `answer` and returns its output with the audit data recorded in the meantime.
pub async fn noting<T>(answer: impl Future<Output = T>) -> (T, Noted) {
    NOTED
        .scope(RefCell::default(), async {
            (answer.await, NOTED.with(RefCell::take))
        })
        .await
}

/// Records the caller of the current request.
pub fn note_caller(who: &Arc<Principal>) {
    _ = NOTED.try_with(|noted| noted.borrow_mut().who = Some(Arc::clone(who)));
}

/// Marks the current request as waiting deliberately, if `on_purpose` is true. Such a request is
/// never logged as slow, and does not delay the move of its zone.
pub fn note_wait(on_purpose: bool) {
    if on_purpose {
        crate::admission::give_up_permit();
    }
    _ = NOTED.try_with(|noted| noted.borrow_mut().waits |= on_purpose);
}

/// Marks the current request as served by another member. Only that member knows whether it waits
/// deliberately, and logs it if it is slow.
pub(crate) fn note_forwarded() {
    _ = NOTED.try_with(|noted| noted.borrow_mut().waits = true);
}

/// Returns whether the current request is waiting deliberately.
pub fn waits_on_purpose() -> bool {
    NOTED
        .try_with(|noted| noted.borrow().waits)
        .unwrap_or(false)
}

/// Returns the caller of the current request, once it is authenticated.
pub fn actor() -> Option<String> {
    NOTED
        .try_with(|noted| noted.borrow().who.as_deref().map(Principal::actor))
        .ok()?
}

/// Records `error` if it denies access. Errors in a response stream that has already begun are not
/// recorded.
pub fn note(error: &Error) {
    _ = NOTED.try_with(|noted| {
        let reasons = &mut noted.borrow_mut().reasons;
        if reasons.len() < REASONS_MAX {
            reasons.extend(reason(error));
        }
    });
}

/// Returns the reason why `error` denies access, even if the denial was reported to the caller as
/// "not found". Returns `None` for other errors.
pub fn reason(error: &Error) -> Option<Reason> {
    let causes = std::iter::successors(Some(error), |error| (*error).source()?.downcast_ref());
    let refusals = causes
        .filter(|error| matches!(error.kind(), Kind::PermissionDenied | Kind::Unauthenticated));
    let deepest = refusals.last()?;
    // Beyond a zone mount, the cause has the path that the file has in its own zone.
    let text = match (error.fact("path"), deepest.fact("path")) {
        (Some(asked), Some(own)) if asked != own => format!("{deepest}, reached as {asked}"),
        _ => deepest.to_string(),
    };
    Some(Reason {
        text: text.chars().take(REASON_LETTERS_MAX).collect(),
        bearer: deepest.fact(BEARER).map(str::to_owned),
    })
}
