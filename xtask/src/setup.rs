//! The `setup` command, which installs the tools that the tests need, into `.tools/` or with
//! apt-get.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::privileges::can_mount;
use crate::shell::{Steps, output, root, run, succeeds};

/// The test runner. A version on the `PATH` is used if it can read `.config/nextest.toml`.
const NEXTEST: &str = "cargo-nextest@0.9.143";

/// The published Python client, which must work unmodified with the JSON-RPC server.
const PYTHON_CLIENT: &str = "nexus-fs-python==0.1.4";

/// The pinned packages of `.tools/clients`, and their installer, which is much faster than pip.
const CLIENTS: &str = "clients/requirements.txt";
const UV: &str = "uv==0.14.0";

const PYTHON_PACKAGE_IS_THERE: &str = "import importlib.metadata as m, sys; \
     name, version = sys.argv[1].split('=='); sys.exit(m.version(name) != version)";

/// The tools that generate clients from `openapi.json`: one for Python, and one for TypeScript with
/// its runtime library.
const PYTHON_GENERATOR: &str = "openapi-python-client==0.29.1";
const TYPESCRIPT_GENERATOR: [(&str, &str); 2] = [
    ("openapi-typescript", "7.13.0"),
    ("openapi-fetch", "0.17.0"),
];

/// The version of Azurite, the Azure Blob Storage emulator that the Azure driver's tests start.
const AZURITE: &str = "3.35.0";

/// The version of the OpenID Connect provider that the sign-in tests use. Version 9 requires
/// Node.js 22.
const OIDC_PROVIDER: &str = "8.8.1";

/// The published libraries that verify Standard Webhooks signatures.
const PYTHON_VERIFIER: &str = "standardwebhooks==1.1.0";
const NODE_VERIFIER: &str = "1.1.1";

/// An S3 client from conda-forge. Debian's version predates its present AWS SDK.
const RCLONE: &str = "rclone=1.73.3";

/// The filesystem test suites that the mount tests run.
const SUITES: [(&str, &str); 2] = [("pjdfstest", "0.2.2"), ("fsx", "0.3.2")];

/// The programs that the mount tests use. Each has the same name as its Debian package.
const PROGRAMS: [&str; 4] = ["curl", "make", "npm", "rsync"];

/// The programs that the tests of network rules use, each with the argument that prints its version
/// and with its Debian package. This package of the ssh server starts no service.
const NETWORK_PROGRAMS: [(&str, &str, &str); 3] = [
    ("openssl", "version", "openssl"),
    ("ssh", "-V", "openssh-client"),
    ("/usr/sbin/dropbear", "-V", "dropbear-bin"),
];

/// Runs `work` and the step "setup" at the same time, since much of setup is waiting for downloads.
pub(crate) fn beside(steps: &mut Steps, work: impl FnOnce(&mut Steps)) {
    std::thread::scope(|scope| {
        let setup = scope.spawn(install);
        work(steps);
        steps.step("setup", || {
            setup
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
    });
}

/// Installs the missing tools. Checking a tool that is already installed takes one command.
pub(crate) fn install() -> Result<()> {
    let tools = root().join(".tools");
    std::fs::create_dir_all(&tools).context("could not create .tools")?;
    // Two commands that install the same tool at once would damage it.
    let lock = std::fs::File::open(&tools)?;
    lock.lock().context("could not lock .tools")?;
    nextest()?;
    python_package(&tools.join("python"), PYTHON_CLIENT)
        .with_context(|| format!("{PYTHON_CLIENT} is missing; the JSON-RPC test needs it"))?;
    clients(&tools).with_context(|| format!("could not install the packages of {CLIENTS}"))?;
    ripgrep(&tools).context("ripgrep is missing; the grep tests compare their results with it")?;
    installed_program("curl")
        .context("curl is missing; the tests of released HTTP routes need it")?;
    installed_program("strace").context("strace is missing; the tests of flushes need it")?;
    models().context("the embedding models are missing; the semantic search tests need them")?;
    if !succeeds("tesseract", ["--version"]) {
        apt_install("tesseract-ocr").context("tesseract is missing; the OCR tests need it")?;
    }
    redis().context("Redis is missing; the tests of nexus-driver-redis need it")?;
    installed_server("nats-server")
        .context("nats-server is missing; the tests of nexus-driver-nats need it")?;
    postgres().context("PostgreSQL is missing; the tests of nexus-driver-sql need it")?;
    pgvector(&tools).context("pgvector is missing; the tests of search on PostgreSQL need it")?;
    installed_server("pgbouncer")
        .context("PgBouncer is missing; the tests of nexus-driver-sql need it")?;
    npm_package(&tools, "azurite", AZURITE).with_context(|| {
        format!("azurite {AZURITE} is missing; the tests of nexus-driver-azure need it")
    })?;
    npm_package(&tools, "oidc-provider", OIDC_PROVIDER).with_context(|| {
        format!("oidc-provider {OIDC_PROVIDER} is missing; the sign-in tests need it")
    })?;
    let verifying = "standardwebhooks is missing; the webhook signature tests need it";
    python_package(&tools.join("python"), PYTHON_VERIFIER).context(verifying)?;
    npm_package(&tools, "standardwebhooks", NODE_VERIFIER).context(verifying)?;
    let generating =
        "an OpenAPI client generator is missing; the tests of generated clients need it";
    python_package(&tools.join("openapi"), PYTHON_GENERATOR).context(generating)?;
    for (name, version) in TYPESCRIPT_GENERATOR {
        npm_package(&tools, name, version).context(generating)?;
    }
    rclone(&tools).context("rclone is missing; the tests of the S3 gateway need it")?;
    sftp_server().context("a package that the tests of SFTP stores need is missing")?;
    crate::console::install().context("a tool that the tests of the console need is missing")?;
    if can_mount() {
        mount_tools(&tools).context("a tool that the mount tests need is missing")?;
    }
    Ok(())
}

/// Returns the path of nextest, after installing it into `.tools` if it is missing or too old.
pub(crate) fn nextest() -> Result<PathBuf> {
    let tools = root().join(".tools");
    let ours = tools.join("bin/cargo-nextest");
    let usable = |program: &&Path| succeeds(program, ["nextest", "show-config", "version"]);
    if let Some(program) = [&*ours, Path::new("cargo-nextest")]
        .into_iter()
        .find(usable)
    {
        return Ok(program.to_owned());
    }
    println!("{NEXTEST}: installing into .tools");
    // A debug build is enough: nextest mostly waits for tests, and an optimised build takes much
    // longer.
    cargo_install(&tools, &["--debug", "--no-default-features", NEXTEST])
        .with_context(|| format!("cargo could not install {NEXTEST}, which runs the tests"))?;
    Ok(ours)
}

/// Downloads the embedding models into `.tools/models`.
pub(crate) fn models() -> Result<()> {
    let (tools, script) = (root().join(".tools"), root().join("deploy/fetch-model.sh"));
    let python = tools.join("python/bin/python");
    if !python.exists() {
        create_venv(&tools.join("python"))?;
    }
    ["minilm", "wordllama"].into_iter().try_for_each(|model| {
        let folder = tools.join("models").join(model);
        let python = format!("PYTHON={}", python.display());
        run(
            "env",
            [python.as_ref(), script.as_path(), model.as_ref(), &folder],
        )
    })
}

/// Makes the Python environment `.tools/clients` match its requirements.
fn clients(tools: &Path) -> Result<()> {
    python_package(&tools.join("python"), UV)?;
    let uv = |arguments: &str| run(tools.join("python/bin/uv"), arguments.split(' '));
    if !succeeds(tools.join("clients/bin/python"), ["--version"]) {
        uv("venv --quiet --clear --python .tools/python .tools/clients")?;
    }
    uv(&format!(
        "pip sync --quiet --python .tools/clients {CLIENTS}"
    ))
}

/// Returns a Python interpreter that can build the Python package, without installing the test tools.
pub(crate) fn python_builder() -> Result<PathBuf> {
    let pinned = std::fs::read_to_string(root().join(CLIENTS))?;
    let backend = pinned.lines().find(|line| line.starts_with("flit-core=="));
    let backend = backend.with_context(|| format!("{CLIENTS} does not list flit-core"))?;
    let venv = root().join(".tools/python");
    python_package(&venv, backend)?;
    Ok(venv.join("bin/python"))
}

fn python_package(venv: &Path, package: &str) -> Result<()> {
    let python = venv.join("bin/python");
    if succeeds(&python, ["-c", PYTHON_PACKAGE_IS_THERE, package]) {
        println!("{package}: already installed");
        return Ok(());
    }
    println!("{package}: installing into .tools");
    if !succeeds(&python, ["-m", "pip", "--version"]) {
        create_venv(venv)?;
    }
    run(
        &python,
        [
            "-m",
            "pip",
            "install",
            "--quiet",
            "--disable-pip-version-check",
            package,
        ],
    )
    .context("pip could not install it; is the package index reachable?")
}

fn create_venv(venv: &Path) -> Result<()> {
    let create = || {
        run(
            "python3",
            [
                Path::new("-m"),
                Path::new("venv"),
                Path::new("--clear"),
                venv,
            ],
        )
    };
    // Debian ships the `venv` module in a separate package.
    create()
        .or_else(|_| apt_install("python3-venv").and_then(|()| create()))
        .context(
            "python3 -m venv failed; install Python 3 with its venv module \
         (Debian: apt-get install python3 python3-venv) and run `cargo xtask setup` again",
        )
}

fn ripgrep(tools: &Path) -> Result<()> {
    if succeeds(tools.join("bin/rg"), ["--version"]) || succeeds("rg", ["--version"]) {
        println!("ripgrep: already installed");
        return Ok(());
    }
    println!("ripgrep: installing");
    apt_install("ripgrep")
        .or_else(|_| cargo_install(tools, &["ripgrep@15.2.0"]))
        .context(
            "neither apt-get nor cargo could install it; put `rg` on the PATH and run \
         `cargo xtask setup` again",
        )
}

/// Installs Redis unless Redis or Valkey is already installed.
fn redis() -> Result<()> {
    if succeeds("valkey-server", ["--version"]) {
        println!("valkey-server: already installed");
        return Ok(());
    }
    installed_program("redis-server")
}

/// Installs a server program if it is missing. Also looks in `/usr/sbin`, which Debian puts only on
/// root's `PATH`.
fn installed_server(name: &str) -> Result<()> {
    if succeeds(Path::new("/usr/sbin").join(name), ["--version"]) {
        println!("{name}: already installed");
        return Ok(());
    }
    installed_program(name)
}

/// Installs PostgreSQL if it is missing. Debian installs the server's programs outside the `PATH`.
fn postgres() -> Result<()> {
    let mut versions = Path::new("/usr/lib/postgresql")
        .read_dir()
        .into_iter()
        .flatten()
        .flatten();
    if versions.any(|version| version.path().join("bin/initdb").exists())
        || succeeds("initdb", ["--version"])
    {
        println!("postgresql: already installed");
        return Ok(());
    }
    println!("postgresql: installing");
    apt_install("postgresql")
}

/// Installs pgvector 0.8 or later for the system's PostgreSQL, or else with a PostgreSQL of its own.
fn pgvector(tools: &Path) -> Result<()> {
    // Root's tests run the server as `nobody`, who may have no access to the repository.
    let tools = if is_root()? {
        Path::new("/opt/nexus-tools")
    } else {
        tools
    };
    let folder = tools.join("pgvector");
    let versions = Path::new("/usr/lib/postgresql")
        .read_dir()
        .into_iter()
        .flatten()
        .flatten();
    let version = versions
        .map(|version| version.file_name())
        .max()
        .unwrap_or_default();
    let extensions = Path::new("/usr/share/postgresql")
        .join(&version)
        .join("extension");
    let (system, complete) = (
        extensions.join("vector--0.7.4--0.8.0.sql"),
        folder.join("complete"),
    );
    if system.exists() || complete.exists() {
        println!("pgvector: already installed");
        return Ok(());
    }
    println!("pgvector: installing");
    if apt_install(&format!("postgresql-{}-pgvector", version.display())).is_ok() && system.exists()
    {
        return Ok(());
    }
    conda_environment(&folder, "postgresql pgvector=0.8")
}

/// Installs an SFTP server that the tests can run for a user of their own. No service is started.
fn sftp_server() -> Result<()> {
    for (file, package) in [
        ("/usr/sbin/dropbear", "dropbear-bin"),
        ("/usr/lib/sftp-server", "openssh-sftp-server"),
        ("/usr/share/doc/libnss-wrapper", "libnss-wrapper"),
    ] {
        if !Path::new(file).exists() {
            apt_install(package)?;
        }
    }
    Ok(())
}

fn rclone(tools: &Path) -> Result<()> {
    let folder = tools.join("rclone");
    if std::fs::read_to_string(folder.join("complete")).is_ok_and(|it| it == RCLONE) {
        println!("{RCLONE}: already installed");
        return Ok(());
    }
    conda_environment(&folder, RCLONE)
}

/// Installs packages from conda-forge into a new folder, and then lists them in its file `complete`.
fn conda_environment(folder: &Path, packages: &str) -> Result<()> {
    println!(
        "{packages}: installing from conda-forge into {}",
        folder.display()
    );
    if folder.exists() {
        std::fs::remove_dir_all(folder).context("could not remove an earlier installation")?;
    }
    let create = format!(
        "create --quiet --yes --override-channels --channel conda-forge {packages} --prefix"
    );
    run("micromamba", create.split(' ').map(Path::new).chain([folder])).context(
        "micromamba could not install it; put `micromamba` on the PATH and run `cargo xtask setup` again",
    )?;
    Ok(std::fs::write(folder.join("complete"), packages)?)
}

fn is_root() -> Result<bool> {
    Ok(output("id", ["-u"])?.trim() == "0")
}

fn npm_package(tools: &Path, name: &str, version: &str) -> Result<()> {
    let folder = tools.join(name);
    let package = folder.join(format!("node_modules/{name}/package.json"));
    let wanted = format!("\"version\": \"{version}\"");
    if std::fs::read_to_string(package).is_ok_and(|package| package.contains(&wanted)) {
        println!("{name} {version}: already installed");
        return Ok(());
    }
    installed_program("npm")?;
    println!("{name} {version}: installing into .tools");
    let install = [
        "install",
        "--no-audit",
        "--no-fund",
        "--loglevel=error",
        "--prefix",
    ];
    let package = format!("{name}@{version}");
    let arguments = install.iter().map(Path::new);
    run("npm", arguments.chain([&*folder, Path::new(&package)]))
        .context("npm could not install it; is the registry reachable?")
}

fn mount_tools(tools: &Path) -> Result<()> {
    for (name, version) in SUITES {
        suite(tools, name, version).with_context(|| {
            format!("cargo could not install {name} {version}; is the registry reachable?")
        })?;
    }
    for program in PROGRAMS {
        installed_program(program).with_context(|| {
            format!("apt-get could not install it; put `{program}` on the PATH and run `cargo xtask setup` again")
        })?;
    }
    for (program, version, package) in NETWORK_PROGRAMS {
        if !succeeds(program, [version]) {
            apt_install(package).with_context(|| {
                format!("`{program}` is missing; the tests of network rules need it")
            })?;
        }
    }
    if !succeeds("ip", ["-V"]) {
        apt_install("iproute2")
            .context("`ip` is missing; the tests need it to connect two network namespaces")?;
    }
    Ok(())
}

fn suite(tools: &Path, name: &str, version: &str) -> Result<()> {
    let program = tools.join("bin").join(name);
    let is_there = succeeds(&program, ["--version"])
        && output(&program, ["--version"])?.trim() == format!("{name} {version}");
    if is_there {
        println!("{name} {version}: already installed");
        return Ok(());
    }
    println!("{name} {version}: installing into .tools");
    // A debug build is enough: the suite runs for seconds, and an optimised build takes minutes.
    cargo_install(tools, &["--debug", &format!("{name}@{version}")])
}

pub(crate) fn installed_program(name: &str) -> Result<()> {
    if succeeds(name, ["--version"]) {
        println!("{name}: already installed");
        return Ok(());
    }
    println!("{name}: installing");
    apt_install(name)
}

fn apt_install(package: &str) -> Result<()> {
    let install = ["install", "--no-install-recommends", "--yes", package];
    // A new machine's package lists may be empty or stale. Updating them is slow, so try without
    // first.
    apt(&install).or_else(|_| apt(&["update"]).and_then(|()| apt(&install)))
}

/// Runs `apt-get`. For a user other than root, this works only if sudo needs no password, because
/// tests must not wait for input.
fn apt(arguments: &[&str]) -> Result<()> {
    let apt = [
        "env",
        "DEBIAN_FRONTEND=noninteractive",
        "apt-get",
        "-qq",
        "-o=Dpkg::Use-Pty=0",
    ];
    let sudo = ["sudo", "-n"];
    let prefix = if is_root()? { &[][..] } else { &sudo[..] };
    let line: Vec<&str> = [prefix, &apt, arguments].concat();
    run(line[0], &line[1..])
}

fn cargo_install(tools: &Path, what: &[&str]) -> Result<()> {
    let install = "install --quiet --locked --config profile.dev.debug=false";
    let arguments = install.split(' ').chain(what.iter().copied());
    let into = [Path::new("--root"), tools];
    run("cargo", arguments.map(Path::new).chain(into))
}
