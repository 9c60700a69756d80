//! The row that builds a C program whose sources were there before the mount.
//!
//! Each source is tiny and includes many headers along a search path, so that the compiler spends
//! its time on finding and opening files.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::process::output;
use crate::rounds::timed;
use crate::rows::mounts::Row;
use crate::site::Site;
use crate::volume::Volume;

const SOURCES: usize = 40;
const HEADERS: usize = 100;
const INCLUDE_FOLDERS: usize = 4;

const MAKEFILE: &str = "\
CFLAGS := -MMD $(addprefix -I,$(wildcard include*))
OBJECTS := $(patsubst %.c,%.o,$(wildcard part*.c))
program: main.o parts.a
\t$(CC) -o $@ $^
parts.a: $(OBJECTS)
\t$(AR) rcs $@ $^
-include $(wildcard *.d)
";

pub(super) fn row(site: &Site) -> Row<'_> {
    let sources = site.options.shrunk(SOURCES);
    let run = move |volume: &Volume<'_>| {
        volume.mounted(|root| generate(&root.join("build"), sources))?;
        volume.mounted(|root| build(site, &root.join("build"), sources))
    };
    let what = format!("make -j2 of {sources} C files that each include {HEADERS} headers");
    (what, Box::new(run))
}

fn build(site: &Site, folder: &Path, sources: usize) -> Result<f64> {
    let make = |option| output(site.command("make").arg(option).current_dir(folder));
    let seconds = timed(|| make("-j2"))?;
    make("--question").context("the program is out of date after its build")?;
    let printed = output(&mut site.command(folder.join("program")))?;
    let expected = (sources * (0..HEADERS).sum::<usize>()).to_string();
    ensure!(
        printed == expected,
        "the program printed {printed}, instead of {expected}"
    );
    Ok(seconds)
}

/// Writes a program in which every source adds up the numbers of all headers.
fn generate(folder: &Path, sources: usize) -> Result<()> {
    let (mut includes, mut sum) = (String::new(), String::new());
    for header in 0..HEADERS {
        let include = folder.join(format!("include{}", header % INCLUDE_FOLDERS));
        fs::create_dir_all(&include)?;
        let text = format!("#define VALUE{header} {header}\n");
        fs::write(include.join(format!("value{header}.h")), text)?;
        includes += &format!("#include \"value{header}.h\"\n");
        sum += &format!(" + VALUE{header}");
    }
    let (mut declarations, mut calls) = (String::new(), String::new());
    for part in 0..sources {
        let text = format!("{includes}int part{part}(void) {{ return 0{sum}; }}\n");
        fs::write(folder.join(format!("part{part}.c")), text)?;
        declarations += &format!("int part{part}(void);\n");
        calls += &format!(" + part{part}()");
    }
    let main = format!("int main(void) {{ printf(\"%d\", 0{calls}); return 0; }}\n");
    fs::write(
        folder.join("main.c"),
        format!("#include <stdio.h>\n{declarations}{main}"),
    )?;
    Ok(fs::write(folder.join("Makefile"), MAKEFILE)?)
}
