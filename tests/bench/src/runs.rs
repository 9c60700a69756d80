//! Benchmarks `nexus run`, with the plain disk and OverlayFS as baselines.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use crate::mount::peak_mib;
use crate::mount::subjects::{Running, Subjects};
use crate::report::{Report, time};
use crate::zone::{folder, path};

mod agents;
mod in_place;
mod online;
mod shell;

use shell::Shell;

const SOURCES: usize = 2_000;
const UNCHANGED: usize = 50_000;
const CHANGED: usize = 10_000;

struct Bench<'a> {
    report: &'a mut Report,
    nexus: PathBuf,
    top: PathBuf,
}

pub(crate) fn run(report: &mut Report, node: &Path, files: usize, rows: &[String]) -> Result<()> {
    let top = folder()?;
    let nexus = node.with_file_name("nexus").canonicalize()?;
    let mut bench = Bench {
        report,
        nexus,
        top: top.path().canonicalize()?,
    };
    fs::create_dir(bench.top.join("home"))?;
    let all = [
        "agents",
        "small",
        "unchanged",
        "npm",
        "network",
        "keep",
        "build",
        "large",
        "in-place",
    ]
    .map(String::from);
    for row in if rows.is_empty() { &all } else { rows } {
        match row.as_str() {
            "agents" => bench.agents()?,
            "small" => bench.small_changes(node)?,
            "unchanged" => bench.unchanged()?,
            "npm" => bench.npm()?,
            "network" => bench.network()?,
            "keep" => bench.keep()?,
            "build" => bench.build()?,
            "large" => bench.large(files)?,
            "in-place" => bench.in_place()?,
            _ => bail!("there is no row {row:?}; there are {}", all.join(", ")),
        }
    }
    Ok(())
}

/// Does one thing to many files in the working directory.
pub(crate) fn work(verb: &str) -> Result<()> {
    for number in 0..CHANGED {
        let (name, other) = (format!("file-{number}"), format!("other-{number}"));
        match verb {
            "create" => fs::write(name, [b'x'; 4096])?,
            "stat" => ensure!(fs::metadata(name)?.is_file()),
            "rename" => fs::rename(name, other)?,
            _ => fs::remove_file(other)?,
        }
    }
    Ok(())
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

fn timed(command: &mut Command) -> Result<Duration> {
    let start = Instant::now();
    let output = command.output()?;
    ensure!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(start.elapsed())
}

/// The median of each shell, which take turns.
fn in_turns<const N: usize>(
    shells: &mut [Shell; N],
    rounds: usize,
    before: &str,
    script: &str,
) -> Result<[Duration; N]> {
    let mut times = [const { Vec::new() }; N];
    for _ in 0..rounds {
        for (shell, times) in shells.iter_mut().zip(&mut times) {
            shell.time(before)?;
            times.push(shell.time(script)?);
        }
    }
    Ok(times.map(median))
}

impl Bench<'_> {
    /// A new folder with so many files, a thousand to a directory.
    fn project(
        &self,
        name: &str,
        files: usize,
        ending: &str,
        text: impl Fn(usize) -> String,
    ) -> Result<PathBuf> {
        let project = self.top.join(name);
        fs::create_dir(&project)?;
        for number in 0..files {
            let file = project.join(format!("{}{ending}", &path("/d", number)[1..]));
            fs::create_dir_all(file.parent().expect("it is in a directory"))?;
            fs::write(file, text(number))?;
        }
        rustix::fs::sync();
        Ok(project)
    }

    fn nexus(&self, project: &Path, arguments: &[&str]) -> Command {
        let mut nexus = Command::new(&self.nexus);
        nexus
            .env("HOME", self.top.join("home"))
            .env_remove("XDG_DATA_HOME")
            .env_remove("XDG_CONFIG_HOME");
        nexus.current_dir(project).arg("run").args(arguments);
        nexus
    }

    fn in_run(&self, project: &Path, run: &str) -> Result<Shell> {
        Shell::start(&mut self.nexus(project, &["exec", "-q", run, "--", "sh"]))
    }

    /// A shell in a run on a project, one on an overlay over it, and one on the disk.
    fn three(&self, project: &Path, run: &str) -> Result<[Shell; 3]> {
        let (overlay, copy) = (
            project.with_extension("overlay"),
            project.with_extension("copy"),
        );
        ["upper", "work"]
            .iter()
            .try_for_each(|name| fs::create_dir_all(overlay.join(name)))?;
        timed(Command::new("cp").arg("-a").args([project, &copy]))?;
        let mount = r#"mount -t overlay overlay -o "lowerdir=$0,upperdir=upper,workdir=work" "$0" && cd "$0" && exec sh"#;
        Ok([
            self.in_run(project, run)?,
            Shell::start(
                Command::new("unshare")
                    .args(["--mount", "sh", "-c", mount])
                    .arg(project)
                    .current_dir(overlay),
            )?,
            Shell::start(Command::new("sh").current_dir(copy))?,
        ])
    }

    fn beside_disk(
        &mut self,
        what: &str,
        [ours, overlay, disk]: [Duration; 3],
        limit: Option<f64>,
    ) {
        let ratio = ours.as_secs_f64() / disk.as_secs_f64();
        let baseline = format!("ext4 {}, OverlayFS {}", time(disk), time(overlay));
        let target = limit.map_or(String::new(), |limit| format!("<= {limit}"));
        self.report.judged(
            what,
            time(ours),
            baseline,
            Some(ratio),
            &target,
            limit.map(|limit| ratio <= limit),
        );
    }

    fn within(&mut self, what: String, took: Duration, baseline: String, limit: Duration) {
        self.report.row(
            what,
            time(took),
            baseline,
            None,
            &format!("<= {}", time(limit)),
            took <= limit,
        );
    }

    fn small_changes(&mut self, node: &Path) -> Result<()> {
        let subjects = Subjects::start(node, &Running::default())?;
        let [ours, overlay, disk] =
            self.three(&self.project("empty", 0, "", |_| String::new())?, "small")?;
        let mount = Shell::start(Command::new("sh").current_dir(subjects.nexus.root()))?;
        let (mut shells, bench) = ([ours, overlay, disk, mount], std::env::current_exe()?);
        let verbs = ["create", "stat", "rename", "delete"];
        let mut times = verbs.map(|_| [const { Vec::new() }; 4]);
        for _ in 0..3 {
            for (subject, shell) in shells.iter_mut().enumerate() {
                for (verb, times) in verbs.iter().zip(&mut times) {
                    times[subject].push(
                        shell.time(&format!("'{}' --work {verb}", bench.display()))?
                            / CHANGED as u32,
                    );
                }
            }
        }
        for (verb, times) in verbs.into_iter().zip(times) {
            let [ours, overlay, disk, mount] = times.map(median);
            let baseline = format!(
                "the mount {}, ext4 {}, OverlayFS {}",
                time(mount),
                time(disk),
                time(overlay)
            );
            let ratio = ours.as_secs_f64() / mount.as_secs_f64();
            self.report.row(
                format!("{verb}, each of 10,000 files"),
                time(ours),
                baseline,
                Some(ratio),
                "<= 1 of the mount",
                ratio <= 1.0,
            );
        }
        Ok(())
    }

    fn unchanged(&mut self) -> Result<()> {
        let project = self.project("unchanged", UNCHANGED, "", |number| {
            format!("line {number} of some text\n").repeat(40)
        })?;
        let commit = "git init -q && git add . && git -c gc.auto=0 -c user.name=a -c user.email=a@b commit -qm all";
        timed(
            Command::new("sh")
                .args(["-c", commit])
                .current_dir(&project),
        )?;
        let mut shells = self.three(&project, "unchanged")?;
        // The index of the copy has the inodes of the original.
        shells[2].time("git status")?;
        rustix::fs::sync();
        for (what, script, limit) in [
            ("git status", "git status", 3.0),
            ("grep -r", "! grep -r needle d", 2.0),
        ] {
            let first = in_turns(&mut shells, 1, "true", script)?;
            self.beside_disk(
                &format!("{what} on 50,000 unchanged files, the first time"),
                first,
                Some(limit),
            );
            self.beside_disk(
                "the same again",
                in_turns(&mut shells, 9, "true", script)?,
                Some(1.3),
            );
        }
        let [first, overlay, disk] = shells;
        let mut shells = [self.in_run(&project, "unchanged")?, overlay, disk];
        let times = in_turns(&mut shells, 1, "true", "git status")?;
        self.beside_disk(
            "git status in a later exec, while the run is live",
            times,
            Some(1.3),
        );
        let [joined, overlay, disk] = shells;
        drop((joined, first));
        let mut shells = [self.in_run(&project, "unchanged")?, overlay, disk];
        let times = in_turns(&mut shells, 1, "true", "git status")?;
        self.beside_disk(
            "git status in a later exec, after the run has ended",
            times,
            Some(1.3),
        );
        Ok(())
    }

    fn build(&mut self) -> Result<()> {
        let source = |number| {
            format!(
                "#include <stdio.h>\n#include <stdlib.h>\nint f{number}(void) {{ return printf(\"%d\", rand() % 1{number}); }}\n"
            )
        };
        let project = self.project("build", SOURCES, ".c", source)?;
        let rules = "all.so: $(patsubst %.c,%.o,$(wildcard d/*/*.c))\n\t$(CC) -shared -o $@ $^\nCFLAGS = -O2 -fPIC\n";
        fs::write(project.join("Makefile"), rules)?;
        let mut shells = self.three(&project, "build")?;
        let times = in_turns(&mut shells, 3, "rm -f all.so d/*/*.o", "make -s -j$(nproc)")?;
        self.beside_disk("C build of 2,000 files", times, Some(1.15));
        let peak = peak_mib(shells[0].pid())?;
        self.report.row(
            "peak memory of `nexus run` beside it",
            format!("{peak} MiB"),
            String::new(),
            None,
            "<= 256 MiB",
            peak <= 256,
        );
        Ok(())
    }

    fn keep(&mut self) -> Result<()> {
        let project = self.project("keep", CHANGED, "", |number| {
            format!("line {number}\n").repeat(400)
        })?;
        let mut times = [const { Vec::new() }; 3];
        for round in 0..3 {
            let (run, copy) = (
                format!("keep-{round}"),
                self.top.join(format!("copy-{round}")),
            );
            self.in_run(&project, &run)?
                .time("for file in d/*/*; do echo more >> $file; done")?;
            rustix::fs::sync();
            times[0].push(timed(&mut self.nexus(&project, &["keep", &run]))?);
            let copied = timed(Command::new("cp").arg("-r").args([&project, &copy]))?;
            times[1].push(copied);
            times[2].push(copied + timed(Command::new("sync").arg("-f").arg(&copy))?);
        }
        let [ours, copied, flushed] = times.map(median);
        let ratio = ours.as_secs_f64() / copied.as_secs_f64();
        let baseline = format!("cp -r {}, with a flush {}", time(copied), time(flushed));
        self.report.row(
            "keep of 10,000 changed files, durable",
            time(ours),
            baseline,
            Some(ratio),
            "<= 2",
            ratio <= 2.0,
        );
        Ok(())
    }

    /// Each of these is a whole command, with the start of its process.
    fn large(&mut self, files: usize) -> Result<()> {
        let (project, empty) = (
            self.project("large", files, "", |_| String::new())?,
            self.project("none", 0, "", |_| String::new())?,
        );
        let repeated = |project: &Path, arguments: &[&str]| {
            (0..11)
                .map(|_| timed(&mut self.nexus(project, arguments)))
                .collect::<Result<_>>()
                .map(median)
        };
        let (large, small) = (
            repeated(&project, &["--", "true"])?,
            repeated(&empty, &["--", "true"])?,
        );
        let mut shells = [self.in_run(&project, "large")?];
        let change = |number| format!("echo more >> .{};", path("/d", number * files / 100));
        shells[0].time(&(0..100).map(change).collect::<String>())?;
        let [point] = in_turns(&mut shells, 21, &change(0), "nexus run point")?;
        let [process] = in_turns(&mut shells, 21, "true", "nexus --version")?;
        drop(shells);
        let summary = repeated(&project, &["show", "large"])?;
        let millis = Duration::from_millis;
        self.within(
            format!("start and end of a run on {files} files"),
            large,
            format!("on none {}", time(small)),
            millis(300),
        );
        self.within(
            "a point after a command".into(),
            point,
            format!("`nexus --version` {}", time(process)),
            millis(5),
        );
        self.within(
            format!("summary of 100 changes in {files} files"),
            summary,
            String::new(),
            millis(50),
        );
        Ok(())
    }
}
