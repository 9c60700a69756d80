//! Every setting: its name, its default and what it is for.

/// One setting. Its environment variable follows from its name.
pub(crate) struct Setting {
    /// As files and `config show` spell it; dots separate tables.
    pub name: &'static str,
    /// The value when none is given.
    pub default: &'static str,
    /// What it is for.
    pub doc: &'static str,
}

impl Setting {
    /// The environment variable: `log.level` is `NEXUS_LOG_LEVEL`.
    pub(crate) fn variable(&self) -> String {
        format!("NEXUS_{}", self.name.replace('.', "_").to_uppercase())
    }
}

macro_rules! settings {
    ($($(#[doc = $doc:literal])+ $id:ident: $name:literal = $default:literal;)+) => {
        $(
            $(#[doc = $doc])+
            pub(crate) const $id: Setting = Setting {
                name: $name,
                default: $default,
                doc: concat!($($doc),+).trim_ascii(),
            };
        )+

        /// All of them, in the order in which they are shown.
        pub(crate) const ALL: &[&Setting] = &[$(&$id),+];
    };
}

settings! {
    /// The folder this node keeps everything in. Made at the first start.
    DATA: "data" = "./nexus-data";
    /// Address and port to listen on, for HTTP and gRPC alike. Port 0 takes a free one.
    LISTEN: "listen" = "127.0.0.1:2026";
    /// Whether `listen` may be an address that other machines can reach, although there is no TLS.
    ALLOW_REMOTE: "allow_remote" = "false";
    /// Whether to serve TLS with a certificate that the node makes at its first start and keeps in
    /// the data folder. Clients know it by its fingerprint.
    TLS_SELF_MADE: "tls.self_made" = "false";
    /// A PEM file with a certificate to serve TLS with instead, and the chain after it. None if empty.
    TLS_CERTIFICATE: "tls.certificate" = "";
    /// A PEM file with its private key.
    TLS_KEY: "tls.key" = "";
    /// Whether the data folder has to be that of a cluster's member. Else a node whose folder was lost
    /// starts empty, by itself, at the address where clients look for the cluster.
    CLUSTER_REQUIRED: "cluster.required" = "false";
    /// Whether a member that does not lead answers reads of files from its own replica.
    CLUSTER_FOLLOWER_READS: "cluster.follower_reads" = "true";
    /// Whether a leader answers without asking the others for 300 ms after it has. Only for machines
    /// that are never suspended.
    CLUSTER_LEASE_READS: "cluster.lease_reads" = "false";
    /// Which members have a content before its write is acknowledged: quorum or all. Zones may differ,
    /// as in quorum,legal=all.
    CLUSTER_COPIES: "cluster.copies" = "quorum";
    /// After how long a member closes a zone that nobody uses, from 1s to 24h.
    CLUSTER_ZONE_IDLE: "cluster.zone_idle" = "30s";
    /// Where names, attributes, history and small contents are kept: redb:FILE (without a
    /// file, in the data folder), postgresql://ROLE:PASSWORD@HOST:PORT/DATABASE (in builds that have it;
    /// nodes with the same take turns) or memory: (gone when the node stops).
    METASTORE: "metastore" = "redb:";
    /// Where larger contents are kept: local:FOLDER (without a folder, in the data folder),
    /// s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://ACCOUNT/CONTAINER/PREFIX (in builds that have
    /// these), postgresql: (with the metastore) or memory: (gone when the node stops).
    OBJECT_STORE: "object_store" = "local:";
    /// Where contents are that are to move to `object_store`, while the node runs. None if empty. When the
    /// log says that all have moved, take this setting out.
    OBJECT_STORE_FROM: "object_store_from" = "";
    /// Where contents of a bucket that are in use are kept on this machine, too, and how much of them:
    /// local:FOLDER,SIZE (without a folder, in the data folder).
    OBJECT_CACHE: "object_cache" = "local:,10GiB";
    /// When a write to a bucket is acknowledged: once the bucket has it (remote), or once the disk of
    /// this machine has it (journal). With journal, a machine that is lost takes along what it has not
    /// uploaded yet.
    OBJECT_DURABILITY: "object_durability" = "remote";
    /// Whether to take the bucket prefix over from another node, which can then no longer write to it. Set it
    /// for one start, when that node is gone for good.
    OBJECT_ADOPT: "object_adopt" = "false";
    /// Whether the contents that a prefix had when it was taken over are protected from deletion. One start
    /// with false lets gc delete those that this node's metadata does not refer to.
    OBJECT_KEEP_ADOPTED: "object_keep_adopted" = "true";
    /// Whether the node refuses all changes. It then reads its bucket without owning it, so a copy of a data
    /// folder can be opened while the original runs.
    READ_ONLY: "read_only" = "false";
    /// With contents in a bucket: the time between two backups of the metadata into that bucket, from 1s to
    /// 24h, or off.
    BACKUP_EVERY: "backup.every" = "5m";
    /// How many of those backups are kept. The contents that they refer to stay in the bucket as long.
    BACKUP_KEEP: "backup.keep" = "12";
    /// Where the tables for `nexus sql` are kept: sqlite:FILE, postgresql://ROLE:PASSWORD@HOST:PORT/DATABASE
    /// (in builds that have it), none, or auto: SQLite in the data folder, and none for a metastore in
    /// memory or a build without SQLite.
    RECORD_STORE: "record_store" = "auto";
    /// With PostgreSQL: the address of the same database for a role without rights, which asks the
    /// questions. The node lets it read the tables.
    RECORD_READER: "record_reader" = "";
    /// Whether new personal directories of memories and trajectories are private, and only administrators
    /// change /skills/system (private), or all of them are ordinary directories (open).
    PERSONAL_DIRECTORIES: "personal_directories" = "private";
    /// Most memory for the indexes of search, of all zones together. With 0 there are no search,
    /// memories and skills.
    SEARCH_MEMORY: "search.memory" = "1GiB";
    /// Names of directories that search leaves out, separated by commas.
    SEARCH_SKIP: "search.skip" = ".git,node_modules,.venv,__pycache__";
    /// Whether the root zone is indexed when the node starts, and not from the first search on.
    SEARCH_AT_START: "search.at_start" = "false";
    /// What lets search go by meaning too: the folder of a model, or an address with the interface of
    /// OpenAI like http://localhost:11434/v1 (in builds that have it), which is sent every text. None if empty.
    SEARCH_EMBEDDER: "search.embedder" = "";
    /// With an address: which of its models.
    SEARCH_MODEL: "search.model" = "";
    /// Where its key is: file:PATH, env:VARIABLE or command:LINE. None if empty.
    SEARCH_KEY: "search.key" = "";
    /// The address of a language model for reflection and workflows, with the interface of OpenAI (in
    /// builds that have it). None if empty.
    MODEL_URL: "model.url" = "";
    /// Which of the models at that address.
    MODEL_NAME: "model.name" = "";
    /// Where its key is: file:PATH, env:VARIABLE or command:LINE. None if empty.
    MODEL_KEY: "model.key" = "";
    /// Where nodes keep what they count together and may forget: memory (of this node), none, or a
    /// server of Redis, Valkey or Dragonfly, redis://USER:PASSWORD@HOST:PORT/DATABASE (in builds that
    /// have it).
    CACHE_STORE: "cache_store" = "memory";
    /// What the addresses of buckets begin with that administrators may mount in the tree, separated by
    /// commas. Beside the root zone, an `endpoint` must be among them too.
    MOUNTABLE: "mountable" = "s3://,gs://,az://";
    /// Where the key is that encrypts the credentials of buckets: file:PATH, env:VARIABLE or command:LINE.
    /// To change it, give the new one on a line before the old one. None are kept if empty.
    MASTER_KEY: "master_key" = "";
    /// The URL by which browsers reach this node, like https://nexus.example.org.
    PUBLIC_URL: "public_url" = "";
    /// The origins of pages in browsers that may call the node, like https://app.example, separated
    /// by commas.
    CORS_ORIGINS: "cors.origins" = "";
    /// The provider of OpenID Connect at which users sign in (in builds that have it). None if empty.
    OIDC_ISSUER: "oidc.issuer" = "";
    /// What this node is called there. It is registered with the redirect `public_url`/auth/callback.
    OIDC_CLIENT_ID: "oidc.client_id" = "";
    /// Where its secret is: file:PATH, env:VARIABLE or command:LINE. Empty for a public client.
    OIDC_CLIENT_SECRET: "oidc.client_secret" = "";
    /// For whom the provider's tokens must be that the API takes; `oidc.client_id` if empty.
    OIDC_AUDIENCE: "oidc.audience" = "";
    /// Room on the disk that no write takes, kept for what makes room or takes rights away on a full
    /// one: removing files, retention, gc, snapshots, locks and keys.
    DISK_RESERVE: "disk.reserve" = "64MiB";
    /// Most memory for the metastore's pages.
    MEMORY_METASTORE: "memory.metastore" = "32MiB";
    /// Most memory for inodes and directory entries.
    MEMORY_METADATA: "memory.metadata" = "48MiB";
    /// Most memory for file content.
    MEMORY_CONTENT: "memory.content" = "64MiB";
    /// The hash that names content, blake3 or sha256. Settled when the data is created.
    CONTENT_HASH: "content.hash" = "blake3";
    /// Contents up to this size lie beside their metadata, at most 64KiB.
    CONTENT_INLINE_MAX: "content.inline_max" = "8KiB";
    /// Most memory for what is written to open files; beyond it, they become versions early.
    HANDLES_DRAFT_MAX: "handles.draft_max" = "64MiB";
    /// After so long, what is written to a file that stays open becomes a version by itself.
    HANDLES_DRAFT_AGE_MAX: "handles.draft_age_max" = "30s";
    /// Most change feeds at a time, over all protocols together. One key may have a quarter.
    FEEDS_MAX: "feeds.max" = "10000";
    /// Requests a second that each key may make on average, over all protocols, and over all nodes
    /// with the same `cache_store`. 0 sets no limit.
    REQUESTS_PER_SECOND: "requests.per_second" = "0";
    /// Most requests that a key may make at once, after a pause, where there is such a limit.
    REQUESTS_BURST: "requests.burst" = "100";
    /// How long the collector of history rests between two collections, from 1s to 24h. Each
    /// removes what the policies of retention let go, and snapshots that have expired.
    RETENTION_EVERY: "retention.every" = "10m";
    /// An empty directory to mount the zone on, for the programs of this machine. None if empty.
    MOUNT_DIRECTORY: "mount.directory" = "";
    /// Whether the mount refuses changes.
    MOUNT_READ_ONLY: "mount.read_only" = "false";
    /// Whether the kernel gathers writes to the mount: faster for many small ones, and only for
    /// a zone that nobody changes past the mount meanwhile.
    MOUNT_WRITE_CACHE: "mount.write_cache" = "false";
    /// Among whom locks hold that programs take on the mount with flock and fcntl: all who use the
    /// zone through mounts (zone), or those who use this one (mount), which is faster.
    MOUNT_LOCKS: "mount.locks" = "zone";
    /// For whom the mount's changes are made, user:ID or agent:ID, in the operation log. Nobody
    /// else if empty.
    MOUNT_AS: "mount.as" = "";
    /// Whom webhooks, hooks and workflows may ask over HTTP, separated by commas: public (all whose addresses
    /// are public), names like api.example.com, *.example.com or localhost:9000, nets like 10.0.0.0/8, or none.
    OUTBOUND_HOSTS: "outbound.hosts" = "public";
    /// The message brokers that administrators may export changes to (in builds that have them), like
    /// nats://localhost:4222, separated by commas.
    OUTBOUND_BROKERS: "outbound.brokers" = "";
    /// A folder of programs that administrators may name as hooks. They run as this user. None if empty.
    HOOKS_PROGRAMS: "hooks.programs" = "";
    /// Who may run code in sandboxes, which is on this machine, as this user and with its network:
    /// nobody, admins (of the root zone) or writers (every key that may change files).
    SANDBOXES_FOR: "sandboxes.for" = "nobody";
    /// What sandboxes do not see of this machine, beside the node's own data, configuration, secrets and
    /// home: paths, separated by commas.
    SANDBOXES_HIDDEN: "sandboxes.hidden" = "";
    /// Least severity that is logged: off, error, warn, info, debug or trace; also by part,
    /// as in info,nexus_fs=debug.
    LOG_LEVEL: "log.level" = "info";
    /// Form of log lines: text, json, or auto (text on a terminal, json otherwise).
    LOG_FORMAT: "log.format" = "auto";
    /// A request that takes so long is logged as a warning, unless it waits on purpose. None with 0.
    LOG_SLOW: "log.slow" = "1s";
    /// A collector of OpenTelemetry that takes traces by OTLP over HTTP, like http://localhost:4318 (in
    /// builds that have it). None if empty.
    TRACES_ENDPOINT: "traces.endpoint" = "";
    /// Which share of traces is sent, from 0 to 1. A request with a `traceparent` goes by what that says.
    TRACES_SHARE: "traces.share" = "1";
    /// How long a shutdown waits for requests under way.
    SHUTDOWN_DEADLINE: "shutdown.deadline" = "10s";
}
