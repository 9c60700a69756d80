//! Automation on a zone in memory, with time that passes as soon as all wait for it.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

mod definitions;
mod deleting;
mod hooks;
mod kills;
mod names;
mod rights;
mod runs;
mod schedules;
mod secrecy;
mod webhooks;
mod world;
