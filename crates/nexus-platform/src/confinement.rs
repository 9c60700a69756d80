//! Confines a process that must still be able to run one installed program.

use std::error::Error;
use std::path::Path;

use landlock::{
    ABI, Access, AccessFs, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetStatus, Scope,
    path_beneath_rules,
};
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

/// The places from which the dynamic linker loads libraries.
const LIBRARIES: [&str; 8] = [
    "/etc/ld.so.cache",
    "/lib",
    "/lib64",
    "/usr/lib",
    "/usr/lib64",
    "/usr/local/lib",
    "/usr/local/lib64",
    "/nix/store",
];
/// The system calls that can create a socket.
const SOCKET_CALLS: [i64; 3] = [
    libc::SYS_socket,
    libc::SYS_socketpair,
    libc::SYS_io_uring_setup,
];
/// On x86-64, each system call has a second number with this bit set.
const X32: i64 = 0x4000_0000;

/// Restricts the calling thread, and all that it starts, to reading `program`, the folder `data`
/// and shared libraries. It can then neither write a file nor create a socket.
///
/// # Errors
///
/// If the kernel does not offer Landlock and seccomp.
pub fn allow_only(program: &Path, data: &Path) -> Result<(), Box<dyn Error>> {
    // A program in PREFIX/bin has its own libraries in PREFIX/lib.
    let own_libraries = program.parent().filter(|folder| folder.ends_with("bin"));
    let own_libraries = own_libraries.map(|folder| folder.with_file_name("lib"));
    let readable = LIBRARIES
        .iter()
        .map(Path::new)
        .chain([program, data])
        .chain(own_libraries.as_deref());
    let status = Ruleset::default()
        .handle_access(AccessFs::from_all(ABI::V6))?
        .scope(Scope::Signal)?
        .create()?
        .add_rules(path_beneath_rules(readable, AccessFs::from_read(ABI::V6)))?
        .restrict_self()?;
    if status.ruleset == RulesetStatus::NotEnforced {
        return Err(
            "the kernel does not offer Landlock; use Linux 5.13 or later and enable it".into(),
        );
    }
    let calls = SOCKET_CALLS.into_iter().flat_map(|call| [call, call | X32]);
    let filter = SeccompFilter::new(
        calls.map(|call| (call, Vec::new())).collect(),
        SeccompAction::Allow,
        SeccompAction::Errno(libc::EACCES.unsigned_abs()),
        std::env::consts::ARCH.try_into()?,
    )?;
    Ok(seccompiler::apply_filter(&BpfProgram::try_from(filter)?)?)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::ErrorKind::PermissionDenied;
    use std::os::unix::net::UnixDatagram;
    use std::process::Command;

    use super::*;

    #[test]
    fn a_confined_program_reads_only_its_data() {
        let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [model, private] = folders.each_ref().map(|folder| folder.path().join("file"));
        fs::write(&model, "").unwrap();
        fs::write(&private, "").unwrap();
        let confined = std::thread::spawn(move || {
            allow_only(Path::new("/bin/cat"), model.parent().unwrap()).unwrap();
            let reads = |file| {
                Command::new("/bin/cat")
                    .arg(file)
                    .status()
                    .unwrap()
                    .success()
            };
            assert!(reads(&model) && !reads(&private));
            assert_eq!(fs::write(&model, "x").unwrap_err().kind(), PermissionDenied);
            assert_eq!(
                fs::remove_file(&private).unwrap_err().kind(),
                PermissionDenied
            );
            assert_eq!(
                UnixDatagram::unbound().unwrap_err().kind(),
                PermissionDenied
            );
        });
        confined.join().unwrap();
    }
}
