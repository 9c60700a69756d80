//! Checks that real programs produce the same files in a kept run as they do without a run.

use super::Desk;

/// Runs `work` with and without a run, and compares the results. `check` runs on the kept files.
/// `unlike` has the `diff` options that exclude files containing times or inode numbers.
fn does_the_same(project: &str, work: &str, check: &str, unlike: &str) {
    let desk = Desk::with(project);
    std::fs::write(desk.home().join("work"), work).expect("it is writable");
    // Use the same path both times, because compilers embed it in their output.
    desk.sh(&format!(
        r#"export GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@b GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@b CARGO_HOME=~/.cargo
        export GIT_AUTHOR_DATE='1700000000 +0000' GIT_COMMITTER_DATE='1700000000 +0000'
        unset CARGO_TARGET_DIR RUSTC_WRAPPER
        cp -a . $DESK/before
        nexus run --name r -- sh -eu ~/work
        diff -r --no-dereference . $DESK/before
        nexus run keep r .
        cp -a . $DESK/kept; ({check})
        cd ..; rm -r project; mv $DESK/before project; cd project
        sh -eu ~/work
        diff -r --no-dereference {unlike} . $DESK/kept"#
    ));
}

#[test]
fn git_clones_commits_and_rebases_over_a_dirty_tree() {
    does_the_same(
        "git init -qb main; seq 30 > a; git add a; git -c user.name=a -c user.email=a@b commit -qm one; echo dirty > mine",
        "git clone -q . clone; cd clone; git checkout -qb side; sed -i s/^3$/x/ a; git commit -qam side
        git checkout -q main; mkdir d; git mv a d/a; git commit -qm moved; git rebase -q main side
        cd ..; git pull -q clone side; git repack -qad",
        r#"git fsck --strict; git -C clone fsck; same "$(git status --short | xargs)" "?? clone/ ?? mine""#,
        // A keep removes no objects, so those that were packed are still there.
        "-x index -x objects",
    );
}

#[test]
fn make_and_cargo_build() {
    does_the_same(
        r#"echo 'int b(void); int main() { return b(); }' > a.c; echo 'int b(void) { return 0; }' > b.c
        printf 'app: a.o b.o\n\tcc -o $@ $^\n' > Makefile
        mkdir src; echo 'fn main() {}' > src/main.rs; printf '[package]\nname = "p"\nedition = "2021"\n' > Cargo.toml"#,
        "make -sj2; ./app; CARGO_INCREMENTAL=0 cargo run -q --offline",
        "make -q; ./app; target/debug/p",
        "-x .fingerprint -x .rustc_info.json",
    );
}

#[test]
fn npm_python_and_sqlite_work() {
    does_the_same(
        r#"mkdir lib; echo '{"name": "lib", "version": "1.0.0", "bin": "run.js"}' > lib/package.json; echo '#!/usr/bin/env node' > lib/run.js
        tar czf lib.tgz --transform s/^lib/package/ lib; echo '{"name": "app"}' > package.json
        cat > test_it.py <<'END'
import mmap, os, sqlite3, unittest
class It(unittest.TestCase):
    def test_database(self):
        one, two = sqlite3.connect("db"), sqlite3.connect("db")
        one.executescript("pragma journal_mode = wal; create table t (n); insert into t values (1), (2)")
        self.assertEqual(two.execute("select sum(n) from t").fetchone(), (3,))
        one.close(); two.close()
    def test_files_without_names_and_mapped_ones(self):
        with open("lib/run.js", "r+b") as file:
            os.unlink("lib/run.js")
            file.write(b"XX"); file.seek(0)
            self.assertEqual(file.read(4), b"XX/u")
        with open("mapped", "w+b") as file:
            file.truncate(8192)
            mmap.mmap(file.fileno(), 0)[5000:5002] = b"hi"
    def test_an_editor_saves(self):
        os.rename("package.json", "package.json~")
        with open("package.json", "w") as file:
            file.write(open("package.json~").read()); file.flush(); os.fsync(file.fileno())
        os.unlink("package.json~")
END"#,
        "npm install --silent --offline --no-audit --no-fund --no-update-notifier ./lib.tgz; node_modules/.bin/lib; python3 -B -m unittest -q",
        "node_modules/.bin/lib",
        "",
    );
}
