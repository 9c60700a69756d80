//! Tests the drop and undo of a run in place after the user has used git. The judge is git.

/// `follow` runs the `update-ref` commands that a message advises.
const START: &str = r#"git init -qb main; echo a > a; git add .; git commit -qm start
agent='echo x >> a; git commit -qam agent'
at() { git fsck --no-dangling; same "$(git log -1 --format=%s) $(git status -s)" "$1"; }
follow() { printf '%s\n' "$1" | grep -o 'git -C [^`]*' | sh -e; }
"#;

#[track_caller]
fn in_repository(script: &str) {
    super::in_place::as_user(&[START, script].concat());
}

#[test]
fn a_later_gc_blocks_neither_a_drop_nor_its_undo() {
    in_repository(
        r#"place r "$agent"; git gc -q; nexus run drop r; at "start "
        git gc -q --prune=now; nexus run undo r; at "agent "
        place s 'git branch new'; git gc -q; has "$(nexus run drop s)" "refs/heads/new was not restored""#,
    );
}

#[test]
fn an_undo_that_skips_a_repository_says_how_to_restore_it() {
    in_repository(
        r#"place r "$agent; git gc -q"; nexus run drop r; git gc -q --prune=now
        refused "only as a whole" nexus run undo r
        said=$(nexus run undo r --skip-conflicts); has "$said" "not all changes"; has "$said" "refs/heads/main stays"
        follow "$said"; git reset -q; at "agent ""#,
    );
}

#[test]
fn a_forced_drop_names_the_references_that_it_overwrites() {
    in_repository(
        r#"place r "$agent; git gc -q"; git branch mine HEAD~; git tag v1 HEAD~; git gc -q
        refused "can overwrite your change to refs/heads/mine" nexus run drop r
        said=$(nexus run drop r --force); has "$said" "overwrote your change to refs/tags/v1"
        follow "$said"; at "start "; same "$(git rev-parse mine v1)" "$(git rev-parse main main)""#,
    );
}

#[test]
fn keeping_the_index_names_the_commits_that_stay() {
    in_repository(
        r#"place r "$agent"; echo m > m; git add m
        refused "keeps the run's commits too" nexus run drop r
        said=$(nexus run keep r .git/index); has "$said" "kept as a whole, so refs/heads/main stays"
        nexus run drop r; follow "$said"; git reset -q; at "start ?? m""#,
    );
}
