//! The network between the model's zones, which delays and loses calls.

use std::time::Duration;

use bytes::Bytes;
use nexus_kernel::{Error, Result};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::Site;

/// Longer than the lease on the topology lock.
pub(super) const STALL: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Default)]
pub(super) enum Mode {
    #[default]
    OneNode,
    /// Every zone is elsewhere.
    Reliable,
    /// Zones come and go, and calls fail. The number is the state of the random generator.
    Random(u64),
    /// Calls with this name are lost.
    Losing(&'static str),
    /// The response to the next call with this name stalls, and leases may not be renewed meanwhile.
    Stalling {
        call: &'static str,
        loses_renewals: bool,
    },
    NoRenewalsUntil(Instant),
}

#[derive(Default)]
pub(super) struct Network(Mutex<Mode>);

enum Fault {
    LostRequest,
    LostResponse,
    /// The request arrives after its sender has given up.
    LateRequest,
    SlowResponse,
}

fn roll(state: &mut u64) -> u8 {
    *state += 1;
    blake3::hash(&state.to_le_bytes()).as_bytes()[0]
}

impl Network {
    pub(super) fn set(&self, mode: Mode) {
        *self.0.lock() = mode;
    }

    pub(super) fn has_members(&self) -> bool {
        !matches!(*self.0.lock(), Mode::OneNode)
    }

    pub(super) fn is_elsewhere(&self) -> bool {
        match &mut *self.0.lock() {
            Mode::OneNode => false,
            Mode::Random(state) => roll(state) >= 64,
            _ => true,
        }
    }

    fn fault(&self, message: &[u8]) -> Option<Fault> {
        let (mut mode, text) = (self.0.lock(), String::from_utf8_lossy(message));
        match *mode {
            Mode::Random(ref mut state) => match roll(state) % 12 {
                0 => Some(Fault::LostRequest),
                1 => Some(Fault::LostResponse),
                2 => Some(Fault::LateRequest),
                3 => Some(Fault::SlowResponse),
                _ => None,
            },
            Mode::Losing(call) if text.contains(call) => Some(Fault::LostRequest),
            Mode::Stalling {
                call,
                loses_renewals,
            } if text.contains(call) => {
                *mode = match loses_renewals {
                    true => Mode::NoRenewalsUntil(Instant::now() + STALL),
                    false => Mode::Reliable,
                };
                Some(Fault::SlowResponse)
            }
            Mode::NoRenewalsUntil(end) if Instant::now() < end && text.contains("Renew") => {
                Some(Fault::LostRequest)
            }
            _ => None,
        }
    }

    pub(super) async fn deliver(
        &self,
        site: impl Future<Output = Result<Site>> + Send + 'static,
        message: Bytes,
    ) -> Result<Bytes> {
        let (fault, lost) = (
            self.fault(&message),
            Error::unavailable("the call was lost"),
        );
        let answering = async { site.await?.answer(message).await };
        match fault {
            None => return answering.await,
            Some(Fault::SlowResponse) => return tokio::join!(answering, sleep(STALL)).0,
            Some(Fault::LostRequest) => return Err(lost),
            Some(Fault::LostResponse) => drop(answering.await),
            Some(Fault::LateRequest) => drop(tokio::spawn(async {
                sleep(STALL).await;
                answering.await
            })),
        }
        Err(lost.outcome_unknown())
    }
}
