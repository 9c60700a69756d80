//! Lists the tools that each test group needs, with their versions.

use super::local::Local;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tool {
    /// A Debian package, and a shell command that succeeds if the machine has it or an equivalent.
    Package(&'static str, &'static str),
    /// The same for a tool that the user must install, because Debian's is missing or too old.
    ByHand(&'static str, &'static str),
    Local(Local),
}

/// What the README asks for, besides the compilers.
pub(crate) const PREREQUISITES: &[Tool] = &[
    Tool::Package("git", "command -v git"),
    Tool::Package("python3", "command -v python3"),
    Tool::Package("procps", "command -v pgrep"),
    CURL,
];

pub(crate) const FOR_PROGRAMS: &[Tool] = &[
    CLAUDE_CODE,
    CODEX,
    DROPBEAR,
    E2FSPROGS,
    FSX,
    MAKE,
    NODE_JS,
    OPENSSL,
    PJDFSTEST,
    PYTHON,
    RSYNC,
    SSH,
    STRACE,
    Tool::Package("iproute2", "command -v ip"),
    Tool::Package("libglib2.0-bin", "command -v gio"),
    Tool::Package("ripgrep", "command -v rg"),
    Tool::Package("vim", "command -v vim"),
];

/// The agents that `bench` measures. `wide` tests the slower ones too.
pub(crate) const QUICK_AGENTS: &[Tool] = &[CLAUDE_CODE, CODEX];
pub(crate) const SLOW_AGENTS: &[Tool] = &[
    Tool::Local(Local::Npm("@google/gemini-cli", "0.72.0")),
    Tool::Local(Local::Npm("opencode-ai", "1.19.5")),
];

/// The S3 clients that only `wide` tests. s3fs needs an older botocore than the other clients.
pub(crate) const SLOW_S3_CLIENTS: &[Tool] = &[Tool::Local(Local::Uv(
    "s3fs",
    "s3fs==2026.9.0 dask==2026.11.0 pandas==3.1.2 pyarrow==27.0.0 xarray==2026.9.0 zarr==3.1.6",
))];

pub(crate) const FOR_CLUSTERS: &[Tool] = &[E2FSPROGS, PGVECTOR, POSTGRES, REDIS, STRACE];

pub(crate) const FOR_DEPLOYMENTS: &[Tool] = &[
    FSX, MAKE, MODELS, PGVECTOR, PJDFSTEST, POSTGRES, RSYNC, STRACE, TESSERACT,
];

pub(crate) const FOR_SERVICES: &[Tool] = &[
    CLIENTS,
    DROPBEAR,
    MODELS,
    NODE_JS,
    OIDC_PROVIDER,
    PGVECTOR,
    POSTGRES,
    PYTHON,
    RCLONE,
    REDIS,
    SSH,
    TESSERACT,
    // Microsoft's emulator of Azure Blob Storage.
    Tool::Local(Local::Npm("azurite", "3.35.0")),
    Tool::Package(
        "libnss-wrapper",
        "ldconfig -p | grep libnss_wrapper || test -e /usr/share/doc/libnss-wrapper",
    ),
    Tool::Package("nats-server", "command -v nats-server"),
    Tool::Package("openssh-sftp-server", "test -e /usr/lib/sftp-server"),
    Tool::Package("pgbouncer", "command -v pgbouncer"),
];

pub(crate) const FOR_CLIENTS: &[Tool] = &[
    CLIENTS,
    NODE_JS,
    OPENSSL,
    PYTHON,
    RCLONE,
    Tool::Local(Local::TypeScript),
    Tool::Local(Local::Npm("@aws-sdk/client-s3", "3.1200.0")),
    Tool::Local(Local::Npm("standardwebhooks", "1.1.1")),
    Tool::Local(Local::Uv("s3cmd", "s3cmd==2.4.0")),
    // These generate clients from `openapi.json`.
    Tool::Local(Local::Uv("openapi", "openapi-python-client==0.29.1")),
    Tool::Local(Local::Npm("openapi-typescript", "7.13.0")),
    Tool::Local(Local::Npm("openapi-fetch", "0.17.0")),
];

pub(crate) const FOR_CONSOLE: &[Tool] = &[CHROMIUM, CONSOLE, NODE_JS];
pub(crate) const FOR_BROWSER: &[Tool] = &[
    CHROMIUM,
    CLIENTS,
    CONSOLE,
    NODE_JS,
    OIDC_PROVIDER,
    OPENSSL,
    // Debian's package starts a service.
    Tool::Local(Local::Conda("nginx", "nginx=1.31.1")),
];

pub(crate) const LINTERS: Tool = Tool::Local(Local::Conda(
    "linters",
    "actionlint=1.7.12 cargo-deny=0.19.0",
));

/// The test runner. A version on the `PATH` is used if it can read `.config/nextest.toml`.
pub(super) const NEXTEST: &str = "cargo-nextest@0.9.143";

/// The published client, which must work unmodified with JSON-RPC; a verifier of webhook signatures;
/// and uv, which installs the other Python packages much faster than pip.
pub(super) const PYTHON_PACKAGES: &str =
    "nexus-fs-python==0.1.4 standardwebhooks==1.1.0 uv==0.14.0";
pub(super) const PYTHON: Tool = Tool::Local(Local::Python);
pub(super) const VENV: Tool = Tool::Package("python3-venv", "python3 -c 'import ensurepip'");
pub(super) const CURL: Tool = Tool::Package("curl", "command -v curl");
pub(super) const MICROMAMBA: Tool = Tool::ByHand(
    "micromamba, from https://mamba.readthedocs.io",
    "command -v micromamba",
);
pub(super) const NODE_JS: Tool = Tool::ByHand(
    "Node.js 20 or later with npm, from https://nodejs.org",
    "command -v npm && node -e 'process.exit(+(parseInt(process.versions.node) < 20))'",
);

const CHROMIUM: Tool = Tool::Package(
    "chromium-headless-shell",
    "command -v chromium-headless-shell || command -v chromium",
);
const CLAUDE_CODE: Tool = Tool::Local(Local::Npm("@anthropic-ai/claude-code", "2.1.358"));
const CODEX: Tool = Tool::Local(Local::Npm("@openai/codex", "0.177.4"));
const CLIENTS: Tool = Tool::Local(Local::Clients);
const CONSOLE: Tool = Tool::Local(Local::Console);
/// An ssh server. This package starts no service.
const DROPBEAR: Tool = Tool::Package("dropbear-bin", "test -e /usr/sbin/dropbear");
const E2FSPROGS: Tool = Tool::Package("e2fsprogs", "command -v mkfs.ext4");
const FSX: Tool = Tool::Local(Local::Cargo("fsx", "0.3.2"));
const MAKE: Tool = Tool::Package("make", "command -v make");
const MODELS: Tool = Tool::Local(Local::Models);
/// Version 9 requires Node.js 22.
const OIDC_PROVIDER: Tool = Tool::Local(Local::Npm("oidc-provider", "8.8.1"));
const OPENSSL: Tool = Tool::Package("openssl", "command -v openssl");
const PGVECTOR: Tool = Tool::Local(Local::Pgvector);
const PJDFSTEST: Tool = Tool::Local(Local::Cargo("pjdfstest", "0.2.2"));
const POSTGRES: Tool = Tool::Package(
    "postgresql",
    "command -v initdb || ls /usr/lib/postgresql/*/bin/initdb",
);
/// Debian's version predates its present AWS SDK.
const RCLONE: Tool = Tool::Local(Local::Conda("rclone", "rclone=1.73.3"));
const REDIS: Tool = Tool::Package(
    "redis-server",
    "command -v valkey-server || command -v redis-server",
);
const RSYNC: Tool = Tool::Package("rsync", "command -v rsync");
const SSH: Tool = Tool::Package("openssh-client", "command -v ssh");
const STRACE: Tool = Tool::Package("strace", "command -v strace");
const TESSERACT: Tool = Tool::Package("tesseract-ocr", "command -v tesseract");
