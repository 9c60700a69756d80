//! The `dist` command, which builds the release files: an archive, a Debian package, the Python
//! package, and a folder from which to build a container image.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::Options;
use crate::cross::{Profile, Target};
use crate::setup::Setup;
use crate::shell::{Cargo, output, root, run};

mod debian;
mod manual;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const PROGRAMS: [&str; 2] = ["nexus", "nexus-node"];
const DRIVERS: [&str; 15] = [
    "azure", "endpoint", "gcs", "gdrive", "kafka", "nats", "oidc", "onnx", "opendal", "otlp",
    "postgres", "raft", "redis", "s3", "wasm",
];

/// The name prefixes of glibc's libraries and of `libgcc_s`, which glibc depends on.
const OF_GLIBC: [&str; 7] = [
    "ld-linux",
    "libc.",
    "libdl.",
    "libm.",
    "libpthread.",
    "librt.",
    "libgcc_s.",
];

/// Packages the programs in `from`. Without `from`, first builds them with every driver.
pub(crate) fn make(cargo: Cargo, from: Option<PathBuf>) -> Result<()> {
    let from = match from {
        Some(from) => from
            .canonicalize()
            .with_context(|| format!("could not open {}", from.display()))?,
        None => {
            let features = DRIVERS
                .map(|driver| format!("nexus-node/driver-{driver}"))
                .join(",");
            // Link-time optimisation takes too long for other release builds.
            let lto = "--config profile.release.lto='thin'";
            cargo.run(&format!(
                "build --release -p nexus-node -p nexus-cli --features nexus-node/s3-gateway,{features} {lto}"
            ))?;
            root().join("target/release")
        }
    };
    let out = root().join("target/dist");
    if out.exists() {
        fs::remove_dir_all(&out)?;
    }
    let (tree, package) = (out.join("usr"), out.join("package"));
    lay_out(&from, &tree)?;
    let glibc = glibc_needed(&tree.join("bin"))?;
    python_package(&tree.join("bin"), &glibc, &out)?;

    let name = format!("nexus-{VERSION}-{}-linux", std::env::consts::ARCH);
    let script = r#"cd "$0" && tar --owner=0 --group=0 --sort=name --transform "s/^usr/$1/" -czf "$1.tar.gz" usr"#;
    run(
        "sh",
        [
            "-c".as_ref(),
            script.as_ref(),
            out.as_os_str(),
            name.as_ref(),
        ],
    )?;
    fs::create_dir(&package)?;
    fs::rename(&tree, package.join("usr"))?;
    debian::pack(&package, &glibc, &out)?;
    fs::remove_dir_all(&package)?;
    fs::copy(
        root().join("deploy/Containerfile"),
        out.join("Containerfile"),
    )?;
    write_sums(&out)?;
    println!(
        "wrote the release files to {}; they need glibc {glibc} or later",
        out.display()
    );
    Ok(())
}

/// Adds an archive with the static `nexus` for a target to the release files.
pub(crate) fn make_for(options: Options, target: Target) -> Result<()> {
    Setup::start(&target.tools(), options)?.finish()?;
    let program = target.build(options.cargo(), Profile::Release)?;
    let (out, name) = (
        root().join("target/dist"),
        format!("nexus-{VERSION}-{}", target.triple()),
    );
    let script = r#"mkdir -p "$0/$1"
        cp "$2" LICENSE "$0/$1"
        cp "$3/LICENSES.txt" "$0/$1/console-licenses.txt"
        cd "$0"
        tar --owner=0 --group=0 --sort=name -czf "$1.tar.gz" "$1"
        rm -r "$1""#;
    let paths = [
        &*out,
        Path::new(&name),
        &*program,
        Path::new(crate::console::VENDOR),
    ];
    run(
        "sh",
        ["-ec", script].map(Path::new).into_iter().chain(paths),
    )?;
    write_sums(&out)?;
    println!("wrote {}/{name}.tar.gz", out.display());
    Ok(())
}

fn write_sums(out: &Path) -> Result<()> {
    run(
        "sh",
        [
            "-c".as_ref(),
            r#"cd "$0" && sha256sum nexus* | tee SHA256SUMS"#.as_ref(),
            out.as_os_str(),
        ],
    )
}

/// Builds the source distribution, the pure wheel, and a platform wheel that contains the programs.
fn python_package(programs: &Path, glibc: &str, out: &Path) -> Result<()> {
    let (glibc, machine) = (glibc.replace('.', "_"), std::env::consts::ARCH);
    let platform = format!("manylinux_{glibc}_{machine}");
    let script = Path::new("clients/python/tools/package.py");
    run(
        crate::setup::python_builder()?,
        [script, out, programs, Path::new(&platform)],
    )
}

fn write(file: &Path, bytes: impl AsRef<[u8]>) -> Result<()> {
    fs::create_dir_all(
        file.parent()
            .context("the file's path has no parent folder")?,
    )?;
    fs::write(file, bytes).with_context(|| format!("could not write {}", file.display()))
}

/// Writes every file to be installed into `usr`, in the layout of `/usr`.
fn lay_out(from: &Path, usr: &Path) -> Result<()> {
    fs::create_dir_all(usr.join("bin"))?;
    for name in PROGRAMS {
        let (program, page) = (
            usr.join("bin").join(name),
            usr.join(format!("share/man/man1/{name}.1")),
        );
        run(
            "strip",
            [
                "--strip-debug".as_ref(),
                "-o".as_ref(),
                program.as_os_str(),
                from.join(name).as_os_str(),
            ],
        )?;
        write(&page, manual::page(&program, name, VERSION)?)?;
    }
    for (shell, file) in [
        ("bash", "bash-completion/completions/nexus"),
        ("fish", "fish/vendor_completions.d/nexus.fish"),
        ("zsh", "zsh/vendor-completions/_nexus"),
    ] {
        write(
            &usr.join("share").join(file),
            output(usr.join("bin/nexus"), ["completions", shell])?,
        )?;
    }
    let documents = usr.join("share/doc/nexus");
    write(
        &documents.join("copyright"),
        fs::read(root().join("LICENSE"))?,
    )?;
    write(
        &documents.join("console-licenses.txt"),
        fs::read(root().join(crate::console::VENDOR).join("LICENSES.txt"))?,
    )?;
    run(
        "cp",
        [
            "-r".as_ref(),
            "README.md".as_ref(),
            "CHANGELOG.md".as_ref(),
            "CONTRIBUTING.md".as_ref(),
            "SECURITY.md".as_ref(),
            "docs".as_ref(),
            "deploy".as_ref(),
            documents.as_os_str(),
        ],
    )
}

/// Returns the oldest glibc version that the programs can run with. Fails if they need any other
/// shared library.
fn glibc_needed(programs: &Path) -> Result<String> {
    let mut versions = BTreeSet::new();
    for name in PROGRAMS {
        let headers = output("objdump", ["-p".as_ref(), programs.join(name).as_os_str()])?;
        let mut libraries = headers
            .lines()
            .filter_map(|line| Some(line.trim().strip_prefix("NEEDED")?.trim()));
        if let Some(library) =
            libraries.find(|library| !OF_GLIBC.iter().any(|own| library.starts_with(own)))
        {
            bail!(
                "{name} needs {library}, which is not installed on every machine; link it \
                 statically"
            );
        }
        let minors = headers
            .split("GLIBC_2.")
            .skip(1)
            .filter_map(|rest| rest.split(['.', '\n']).next());
        versions.extend(minors.filter_map(|minor| minor.parse::<u32>().ok()));
    }
    Ok(format!(
        "2.{}",
        versions
            .last()
            .context("the programs are not linked with glibc")?
    ))
}
