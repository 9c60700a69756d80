//! Settings.

use std::time::Duration;

use tokio::time::Instant;

/// Which store has to have a blob before its put is acknowledged as durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acknowledge {
    /// The far one: a machine that is lost takes no acknowledged blob with it.
    #[default]
    Far,
    /// The near one: as quick as the disk of this machine. What has not been uploaded is lost with
    /// the machine.
    Near,
}

/// How much is kept nearby, and how blobs go far away. [`TieredConfig::default`] has the usual values.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TieredConfig {
    /// Who acknowledges.
    pub acknowledge: Acknowledge,
    /// Most bytes of blobs that are kept nearby although they are far away, too.
    pub kept_bytes_max: u64,
    /// Most bytes of blobs that wait for their upload. Beyond it, puts wait.
    pub waiting_bytes_max: u64,
    /// How long a put waits for the far store, while no upload makes progress, before it fails.
    pub patience: Duration,
    /// A pack is closed when it has so many bytes. Larger blobs have one of their own.
    pub pack_bytes: u64,
    /// Blobs that nobody waits for go to the far store once nothing was stored for so long: uploads take the
    /// processor and the disk from who writes.
    pub linger: Duration,
    /// Or once the first of them has waited so long.
    pub linger_max: Duration,
    /// Or once so many bytes wait, with [`Acknowledge::Near`]. With [`Acknowledge::Far`] it is as soon as they
    /// fill a pack, for somebody will wait.
    pub resting_bytes_max: u64,
    /// Most uploads at a time.
    pub uploads_max: usize,
    /// How long an upload that failed waits before the next attempt. Each further one waits twice as
    /// long, up to thirty times this.
    pub pause: Duration,
    /// How often packs are looked through for those that hardly anything of is in use.
    pub sweep_every: Duration,
    /// Takes over what another node, which is gone for good, stored in the far store.
    pub adopt: bool,
    /// Whether adopted blobs are protected: they can be read, but are neither listed nor deleted, because
    /// metadata that this node lacks may refer to them. One start with false ends the protection.
    pub keep_adopted: bool,
    /// The metadata that refers to the stored blobs is missing, so all of them count as adopted.
    pub lacks_metadata: bool,
    /// Reads the far store without owning it, and refuses changes. The store needs a near store and an index
    /// that are used for nothing else.
    pub read_only: bool,
    /// What tells the index from a copy of it, such as the inode of its file. After an unclean stop, only an
    /// index with the same identity still owns the far store.
    pub identity: String,
}

impl TieredConfig {
    /// So many bytes go to the far store at once.
    pub(crate) fn enough_bytes(&self) -> u64 {
        match self.acknowledge {
            Acknowledge::Near => self.resting_bytes_max,
            Acknowledge::Far => self.pack_bytes,
        }
    }

    /// When blobs go at the latest, of which the first and the last came then.
    pub(crate) fn due(&self, (first, last): (Instant, Instant)) -> Instant {
        (last + self.linger).min(first + self.linger_max)
    }
}

impl Default for TieredConfig {
    fn default() -> Self {
        Self {
            acknowledge: Acknowledge::default(),
            kept_bytes_max: 10 << 30,
            waiting_bytes_max: 4 << 30,
            patience: Duration::from_secs(60),
            pack_bytes: 16 << 20,
            linger: Duration::from_millis(500),
            linger_max: Duration::from_secs(5),
            resting_bytes_max: 256 << 20,
            uploads_max: 4,
            pause: Duration::from_millis(500),
            sweep_every: Duration::from_secs(60),
            adopt: false,
            keep_adopted: true,
            lacks_metadata: false,
            read_only: false,
            identity: String::new(),
        }
    }
}
