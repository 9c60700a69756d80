//! Finds the large executables of the agent that a command starts. They are mounted past the view, so that they
//! share the machine's cache instead of being read again by every run.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use crate::files::real;
use crate::paths::parent;
use crate::rules::settings::Settings;
use crate::rules::{Access, Rules};
use crate::run::Run;

const LARGE_BYTES: u64 = 16 << 20;
/// The number of entries of an npm package that are searched for its native program.
const ENTRIES_MAX: usize = 300;

fn on_path(program: &OsStr) -> Option<PathBuf> {
    let folders = std::env::var_os("PATH")?;
    std::env::split_paths(&folders)
        .map(|it| it.join(program))
        .find(|it| it.is_file())?
        .canonicalize()
        .ok()
}

fn is_large(file: &Path) -> bool {
    matches!(real::metadata(file), Ok(Some(found)) if found.is_file() && found.len() >= LARGE_BYTES)
}

pub(super) fn of_agent(
    run: &Run,
    settings: &Settings,
    rules: &Rules,
    program: &OsStr,
) -> Vec<PathBuf> {
    let Some((agent, file)) = settings
        .agent_of(program.as_ref())
        .and_then(|it| Some((it, on_path(program)?)))
    else {
        return Vec::new();
    };
    let mut files = vec![file.clone()];
    if let Some(package) = file
        .ancestors()
        .find(|it| parent(it).ends_with("node_modules"))
        .filter(|_| !is_large(&file))
    {
        let entries = ignore::WalkBuilder::new(package)
            .standard_filters(false)
            .build()
            .flatten()
            .take(ENTRIES_MAX);
        files.extend(
            entries
                .map(ignore::DirEntry::into_path)
                .filter(|it| settings.is_program_of(agent, it)),
        );
        files.extend(on_path("node".as_ref()));
    }
    files.retain(|file| {
        matches!(
            rules.verdict(file, &real::is_directory).access,
            Access::Allow | Access::ReadOnly
        ) && is_large(file)
            && !file.starts_with(&run.state.project)
            && file.ancestors().all(|it| run.state.stage.get(it).is_none())
    });
    files
}
