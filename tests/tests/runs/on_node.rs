//! Tests `nexus run --on`, which runs a command in a fork of a directory on a node.

use nexus_tests::Home;

use super::Desk;

#[test]
fn a_run_works_in_a_fork_with_the_rights_of_its_key() {
    let home = Home::new();
    let node = home.start();
    Desk::with("echo local > local").sh(&format!(
        r#"export NEXUS_URL={} NEXUS_API_KEY={}
        seq 20 | nexus write -p /team/project/text; nexus write /team/project/gone x
        refused "rules cannot be enforced" nexus run --on nx:/team/project --deny text -- true
        for prefix in /team /team/project; do (
            export NEXUS_API_KEY=$(nexus keys create "agent${{#prefix}}" --agent --rights read-write --prefix $prefix 2>/dev/null)
            said=$(nexus run --on nx:/team/project --name r -- sh -ec 'test ! -e local; sed -i s/^2$/two/ text; rm gone; echo x > ~/.rc' 2>&1)
            has "$said" "M text"; has "$said" "D gone"; has "$said" "A ~/.rc"
            has "$(nexus run exec r -- touch new 2>&1)" "changed 1 file"
            has "$(nexus run diff r)" "+two"
            has "$(nexus log --session run:r)" "agent${{#prefix}}"
            same "$(nexus cat /team/project/gone)" x
            if [ $prefix = /team/project ]; then nexus edit /team/project/text --old 18 --new eighteen; nexus run keep r; fi
            nexus run drop r
        ) done
        same "$(nexus ls /team | xargs) $(nexus ls /team/project | xargs)" "project/ new text"
        same "$(nexus cat /team/project/text | grep '[a-z]' | xargs) $(cat ~/.rc) $(ls)" "two eighteen x local"
        if grep $DESK /proc/self/mounts; then exit 1; fi"#,
        node.url(),
        node.key()
    ));
}

#[test]
fn a_run_includes_the_subzones_of_its_directory() {
    let home = Home::new();
    let node = home.start();
    Desk::with("true").sh(&format!(
        r#"export NEXUS_URL={} NEXUS_API_KEY={}
        nexus write -p /co/sub/f one; nexus mkdir /co/sub/d; nexus zones split /co/sub
        export NEXUS_API_KEY=$(nexus keys create ann --rights read-write 2>/dev/null)
        has "$(nexus run --on nx:/co --name r -- sh -c 'mv sub/d sub/e && echo two > sub/f' 2>&1)" "M sub/f"
        has "$(nexus run diff r)" "+two"
        same "$(nexus cat /co/sub/f)" one
        nexus run keep r; nexus run drop r
        same "$(nexus cat /co/sub/f) $(nexus ls /)" "two co/""#,
        node.url(),
        node.key()
    ));
}

#[test]
fn a_run_on_a_restricted_directory_shows_it_to_nobody_else() {
    let home = Home::new();
    let node = home.start();
    Desk::with("true").sh(&format!(
        r#"export NEXUS_URL={} NEXUS_API_KEY={}
        hana=$(nexus keys create hana --rights read-write 2>/dev/null); eve=$(nexus keys create eve --rights read-write 2>/dev/null)
        nexus write -p /hr/pay high; nexus write -p /hr/board/minutes merger
        nexus restrict /hr; nexus restrict /hr/board; nexus share /hr --with hana --as owner
        for name in beside inside; do
            nexus --key $hana run --on nx:/hr --name $name -- sh -ec "test ! -e board; cp pay $name"
            same "$(nexus --key $eve ls -R /)" ""
            nexus --key $hana run keep $name
            nexus --key $hana run drop $name
            same "$(nexus cat /hr/$name) $(nexus --key $eve log)" "high "
            nexus restrict /
        done"#,
        node.url(),
        node.key()
    ));
}

#[test]
fn without_fuse_or_namespaces_the_other_way_is_named() {
    let home = Home::new();
    let node = home.start();
    Desk::with("mkdir empty").sh(&format!(
        r#"export NEXUS_URL={} NEXUS_API_KEY={}
        nexus write -p /p/a old
        without_fuse() {{ unshare --mount sh -ec 'mount -t tmpfs none /dev; touch /dev/null; exec nexus "$@"' sh "$@"; }}
        refused "nexus run --in-place" without_fuse run -- true
        refused "add --in-folder" without_fuse run --on nx:/p -- true
        refused "nexus folder clone" without_fuse mount empty
        refused "add --in-folder" env FUSERMOUNT_PATH=/none unshare --user nexus run --on nx:/p -- true
        refused "add --in-folder" unshare -Urm sh -c 'echo 0 > /proc/sys/user/max_user_namespaces && exec nexus run --on nx:/p -- true'
        has "$said" max_user_namespaces
        refused "no such program" nexus run --on nx:/p -- no-such-program; lacks "$said" --in-folder
        same "$(nexus ls /)$(nexus run list)" p/
        without_fuse run --on nx:/p --in-folder -- grep old a"#,
        node.url(),
        node.key()
    ));
}

#[test]
fn a_keep_overwrites_no_commit_of_a_repository_in_which_both_sides_committed() {
    let home = Home::new();
    let node = home.start();
    Desk::with("true").sh(&format!(
        r#"export NEXUS_URL={} NEXUS_API_KEY={}
        git='git -c user.name=a -c user.email=a@b -c maintenance.auto=false'
        on() {{ name=$1; shift; nexus run -q --on nx:/$format --name $name -- sh -ec "$*"; }}
        for format in files reftable; do
            nexus write -p /$format/a a
            on start "git init -qb main --template= --ref-format=$format 2>/dev/null || git init -qb main --template=
                git add a; $git commit -qm start"
            nexus run keep start
            for name in mine agent; do on $name "$git commit -qm $name --allow-empty"; done
            nexus run keep mine
            refused "/$format/.git" nexus run keep agent; refused "cannot win" nexus run keep agent --force
            nexus run keep agent --skip-conflicts
            same "$(on check 'git fsck >&2; git log --format=%s' | xargs)" "mine start"
            nexus run drop start mine agent check
        done"#,
        node.url(),
        node.key()
    ));
}

#[test]
fn a_keep_merges_what_both_sides_have_staged() {
    let home = Home::new();
    let node = home.start();
    Desk::with("true").sh(&format!(
        r#"export NEXUS_URL={} NEXUS_API_KEY={}
        git='git -c user.name=a -c user.email=a@b -c maintenance.auto=false'
        on() {{ name=$1; shift; nexus run -q --on nx:/p --name $name -- sh -ec "$*"; }}
        nexus write -p /p/a a; nexus write /p/b b
        on start "git init -qb main --template=; git add .; $git commit -qm start"; nexus run keep start
        on one "echo one > a; $git commit -qam one"
        on look 'touch -d yesterday b; git status'; nexus run keep look; nexus run keep one
        same "$(on check 'git status -s; git log --format=%s' | xargs)" "one start"
        on two "echo two > a; $git commit -qam two"
        on stage 'echo mine > b; git add b'; nexus run keep stage
        nexus run keep two
        same "$(on again 'git fsck >&2; git status -s; git log --format=%s' | xargs)" "M b two one start"
        on three "echo three | tee a b; $git commit -qam three"
        on restage 'echo other > b; git add b'; nexus run keep restage
        refused /p/.git/index nexus run keep three; nexus run keep three --skip-conflicts
        same "$(on last 'git fsck >&2; git status -s; git show :b' | xargs)" "M b other""#,
        node.url(),
        node.key()
    ));
}

#[test]
fn a_keep_leaves_a_repository_whole_that_the_run_removed_while_you_committed() {
    let home = Home::new();
    let node = home.start();
    Desk::with("true").sh(&format!(
        r#"export NEXUS_URL={} NEXUS_API_KEY={}
        git='git -C repo -c user.name=a -c user.email=a@b -c maintenance.auto=false'
        on() {{ name=$1; shift; nexus run -q --on nx:/$top --name $name -- sh -ec "$*"; }}
        init='git init -qb main --template= repo'
        top=p
        for removal in 'rm -rf repo' 'rm -rf repo/.git/*' "rm -rf repo/.git; $init"; do
            top=p$top; nexus write -p /$top/repo/a a
            on start "$init; $git add a; $git commit -qm start"; nexus run keep start
            on agent "$removal; echo new > other"
            on mine "$git commit -qm mine --allow-empty"; nexus run keep mine
            refused "/$top/repo/.git" nexus run keep agent; refused "cannot win" nexus run keep agent --force
            nexus run keep agent --skip-conflicts
            same "$(on check "$git fsck >&2; $git log --format=%s; cat other" | xargs)" "mine start new"
            nexus run drop start mine agent check
        done"#,
        node.url(),
        node.key()
    ));
}
