//! Password hashing and verification. It uses Argon2id with the `argon2` crate's defaults, which
//! follow OWASP's advice (19 MiB, two passes).

use std::sync::LazyLock;

use argon2::{Argon2, PasswordHash, PasswordHasher, PasswordVerifier};
use nexus_kernel::{Error, Result};
use nexus_resources::Capacity;
use nexus_resources::cpu::Queue;
use nexus_service_api::{RETRY_AFTER_MS, Rate};

use super::People;

const LETTERS_MIN: usize = 8;
const BYTES_MAX: usize = 1_024;
/// The rate limit on attempts at one password.
const GUESSES: Rate = Rate {
    per_second: 1,
    burst: 10,
};

/// Anonymous callers can trigger hashing, so each zone computes one hash at a time and keeps a short
/// queue.
static HASHING: LazyLock<Queue> = LazyLock::new(|| Queue::new(Capacity::slots(1, 1)));
const WAITING_MAX: usize = 63;

impl People {
    pub(crate) async fn hash_password(&self, password: String) -> Result<String> {
        if password.chars().count() < LETTERS_MIN || password.len() > BYTES_MAX {
            return Err(Error::invalid(
                "a password must have at least 8 characters and at most 1,024 bytes",
            ));
        }
        let salt = self.parts().entropy.id().to_be_bytes();
        run_hash_job(move || hash(&password, &salt)).await
    }

    /// Returns whether `password` matches the stored hash. If there is no hash, it takes equally
    /// long and returns `false`.
    pub(crate) async fn is_password(
        &self,
        of: &str,
        stored: Option<String>,
        password: String,
    ) -> Result<bool> {
        if let Some(rates) = &self.keys.rates {
            let bucket = format!(
                "guesses/{}/{}",
                self.parts().zone,
                blake3::hash(of.as_bytes())
            );
            rates
                .admit(&bucket, Some(GUESSES))
                .map_err(|_| too_many())?;
        }
        if password.len() > BYTES_MAX {
            return Ok(false);
        }
        run_hash_job(
            move || match stored.and_then(|stored| PasswordHash::new(&stored).ok()) {
                Some(stored) => Argon2::default()
                    .verify_password(password.as_bytes(), &stored)
                    .is_ok(),
                None => {
                    std::hint::black_box(hash(&password, &[0; 16]));
                    false
                }
            },
        )
        .await
    }
}

fn hash(password: &str, salt: &[u8; 16]) -> String {
    let hash = Argon2::default().hash_password_with_salt(password.as_bytes(), salt);
    hash.expect("both have a legal length").to_string()
}

async fn run_hash_job<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    if HASHING.waiting_in_zone() >= WAITING_MAX {
        return Err(too_many());
    }
    HASHING.run(work).await
}

fn too_many() -> Error {
    Error::limit("too many password attempts; wait a second and try again")
        .with(RETRY_AFTER_MS, 1_000)
}
