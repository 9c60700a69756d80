//! One change of a name at a time.
//!
//! A caller may give up while its request is on the way. The request then ends by itself, and the next
//! change of the same name waits for that, so that the two arrive in the order they were made.

use std::collections::HashMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

/// Whose turn it is, by name.
#[derive(Clone, Default)]
pub struct Turns(Arc<Mutex<HashMap<String, Arc<AsyncMutex<()>>>>>);

/// The right to change an object, until it is dropped.
pub struct Turn {
    turns: Turns,
    name: String,
    held: Option<OwnedMutexGuard<()>>,
}

impl Turns {
    /// Waits until nobody else changes this name.
    pub async fn take(&self, name: &str) -> Turn {
        let lock = self.0.lock().entry(name.to_owned()).or_default().clone();
        let mut turn = Turn {
            turns: self.clone(),
            name: name.to_owned(),
            held: None,
        };
        turn.held = Some(lock.lock_owned().await);
        turn
    }

    /// Makes a change in its turn. Once begun it finishes, even if the caller gives up.
    #[doc(hidden)]
    pub async fn run<T: Send + 'static>(&self, name: &str, change: BoxFuture<'static, T>) -> T {
        let turn = self.take(name).await;
        crate::to_its_end(async move {
            let made = change.await;
            drop(turn);
            made
        })
        .await
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.held = None;
        let mut turns = self.turns.0.lock();
        // Locks are only shared out under this lock, so the last one here is the last of all.
        if let Some(lock) = turns.get(&self.name)
            && Arc::strong_count(lock) == 1
        {
            turns.remove(&self.name);
        }
    }
}
