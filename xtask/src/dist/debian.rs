//! Builds the Debian package.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result};

use super::{VERSION, write};
use crate::shell::{output, root, run};

#[cfg(test)]
mod tests;

const UNITS: [&str; 2] = ["nexus-node.service", "nexus-mount@.service"];

/// Builds the package from the files in `package`. Installing it does not start a service, because
/// a node prints its admin key at its first start and an operator needs to see it.
pub(super) fn pack(package: &Path, glibc: &str, out: &Path) -> Result<()> {
    for unit in UNITS {
        let text = fs::read_to_string(root().join("deploy").join(unit))?;
        let settings = text
            .split_at(
                text.find("[Unit]")
                    .context("the systemd unit file has no [Unit] section")?,
            )
            .1;
        write(
            &package.join("usr/lib/systemd/system").join(unit),
            settings.replace("/usr/local/bin/", "/usr/bin/"),
        )?;
    }
    let architecture = output("dpkg", ["--print-architecture"])?;
    let control = format!(
        "Package: nexus\nVersion: {VERSION}\nArchitecture: {}\nMaintainer: The Nexus developers\n\
         Depends: libc6 (>= {glibc}), libgcc-s1\nRecommends: fuse3, ca-certificates\nSection: utils\nPriority: optional\n\
         Description: filesystem for AI agents\n \
         Every change is durable, attributed, permissioned, versioned and undoable.\n",
        architecture.trim()
    );
    write(&package.join("DEBIAN/control"), control)?;
    add_apparmor_profile(package)?;
    run(
        "chmod",
        ["-R".as_ref(), "u=rwX,go=rX".as_ref(), package.as_os_str()],
    )?;
    run(
        "dpkg-deb",
        [
            "--root-owner-group".as_ref(),
            "-Zgzip".as_ref(),
            "--build".as_ref(),
            package.as_os_str(),
            out.as_os_str(),
        ],
    )
}

/// Adds the AppArmor profile. It is not shipped in `/etc`, because AppArmor 3 cannot parse it.
/// `postinst` links it there if the installed version can.
fn add_apparmor_profile(package: &Path) -> Result<()> {
    let deploy = root().join("deploy");
    write(
        &package.join("usr/share/nexus/apparmor/nexus"),
        fs::read(deploy.join("apparmor/nexus"))?,
    )?;
    for script in ["postinst", "prerm"] {
        let file = package.join("DEBIAN").join(script);
        write(&file, fs::read(deploy.join("debian").join(script))?)?;
        fs::set_permissions(file, fs::Permissions::from_mode(0o755))?;
    }
    // Runs `postinst` again when AppArmor is installed or upgraded later.
    write(
        &package.join("DEBIAN/triggers"),
        "interest-noawait /etc/apparmor.d/abi\n",
    )
}
