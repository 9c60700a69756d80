//! Checks that a keep, a drop and an undo never open a file to another group.

use super::Desk;
use super::borders::AS_USER;

/// New files get the group 4243.
const SHARED: &str = "chgrp 4243 .; chmod 2775 .; echo 1 > f; chmod 660 f";

#[test]
fn a_change_to_the_users_own_group_is_kept_and_outlasts_a_drop() {
    Desk::with(SHARED).sh(
        r#"nexus run --name r -- chgrp 0 f; nexus run keep r; same "$(stat -c %g f)" 0
        nexus run undo r; same "$(stat -c %g f)" 4243
        nexus run --in-place --name placed -- sh -c 'echo 2 >> f'; chgrp 0 f
        nexus run drop placed; same "$(cat f) $(stat -c '%g %a' f)" "1 0 660""#,
    );
}

#[test]
fn a_move_conflicts_with_a_change_of_the_group() {
    Desk::with(SHARED).sh(r#"nexus run --name r -- mv f g; chgrp 0 f
        refused "changed outside the run" nexus run keep r; test ! -e g
        chgrp 4243 f; nexus run keep r; chgrp 0 g
        refused "changed outside the run" nexus run undo r; test ! -e f"#);
}

#[test]
fn a_file_that_a_user_saves_anew_keeps_its_group() {
    Desk::with(SHARED).sh(&format!(
        r#"cp "$(command -v nexus)" $DESK/nexus; chown -R 4242:4242 $DESK; chgrp 4243 .
        mkdir plain; chmod g-s plain; echo 1 > plain/team; chmod 640 plain/team; chown -R 4242:4243 plain
        echo "$DESK/nexus run --name r -- sed -i s/1/2/ f plain/team; $DESK/nexus run keep r" > $DESK/script
        {AS_USER}
        same "$(cat f plain/team | xargs) $(stat -c '%g %a' f plain/team | xargs)" "2 2 4242 660 4243 640""#
    ));
}

/// The user's own group is 4242, and all their groups look like it in a run.
#[test]
fn a_user_gets_the_groups_that_the_same_steps_give_on_a_disk() {
    Desk::with(SHARED).sh(&format!(
        r#"cp "$(command -v nexus)" $DESK/nexus; mkdir -p plain deep/er; chmod g-s plain
        for file in g h own older moved deep/er/f zipped; do echo $file > $file; chmod 660 $file; done
        chown -R 4242:4242 $DESK; chgrp -R 4243 .; chgrp 4242 own plain
        echo a colleague > theirs; chmod 660 theirs; touch -d 2020-01-01 zipped
        cat > $DESK/work <<'END'
chgrp 4242 g; chown 4242:4242 h; chgrp -R 4242 deep; mkdir made; chgrp 4242 made; install -g 4242 -m 640 f installed
if chgrp 4242 theirs; then exit 1; fi; gzip -k zipped own; mv zipped.gz plain; gunzip plain/zipped.gz
cp -p own copy; cp -p f plain; cp own inherits; cp --preserve=mode own too; install -p own dated; mv own /tmp/own.$$; mv /tmp/own.$$ back
echo new > new; chmod 660 new; chgrp 4242 new; mv new older
echo 2 > tmp; chown --reference=f tmp; chmod --reference=f tmp; mv tmp f
mv moved plain; cd plain; mv moved moved~; echo saved > moved; chmod 660 moved; sed -i s/saved/again/ moved~
END
        cp -a . $DESK/disk; groups() {{ find . -printf '%p %G %m\n' | sort; }}; before=$(groups)
        echo "(cd $DESK/disk; sh -e $DESK/work; chgrp 4243 plain/moved)
            $DESK/nexus run --name r -- sh -ec \"\$(cat $DESK/work)\"; $DESK/nexus run keep r" > $DESK/script
        {AS_USER}
        same "$(groups)" "$(cd $DESK/disk; groups)"
        echo "$DESK/nexus run undo r" > $DESK/script; rmdir $DESK/dev
        {AS_USER}
        same "$(groups)" "$before""#
    ));
}

#[test]
fn a_copy_whose_group_is_uncertain_gives_it_no_more_than_others() {
    Desk::with(SHARED).sh(&format!(
        r#"cp "$(command -v nexus)" $DESK/nexus; cp -p f own; chown -R 4242:4242 $DESK; chgrp 4243 . f
        echo "$DESK/nexus run --name r -- sh -ec 'ls -l f own; cp -p own copy'; $DESK/nexus run keep r" > $DESK/script
        {AS_USER}
        colleague() {{ setpriv --reuid 4300 --regid 4243 --clear-groups "$@"; }}
        same "$(colleague cat f)" 1; refused "Permission denied" colleague cat copy"#
    ));
}

#[test]
fn a_summary_tells_of_a_changed_group_among_many_edits() {
    Desk::with("mkdir d; for file in $(seq 20); do echo 1 > d/$file; done").sh(
        r#"nexus run --name r -- sh -ec 'sed -i s/1/2/ d/*; chgrp 4243 d/7'
        has "$(nexus run show r)" "1 with other permissions or owners""#,
    );
}

#[test]
fn a_file_that_cannot_get_its_group_back_is_not_opened_to_another() {
    Desk::with(SHARED).sh(&format!(
        r#"cp "$(command -v nexus)" $DESK/nexus; chown -R 4242:4242 $DESK; chgrp 4243 .
        chown 0:4000 f; chmod 664 f; echo 1 > own; chown 4242:4000 own; chmod 640 own
        echo "$DESK/nexus run --in-place --name r -- rm -f f own; $DESK/nexus run drop r > $DESK/said 2>&1" > $DESK/script
        {AS_USER}
        same "$(stat -c '%u %g %a' f own | xargs)" "4242 4243 644 4242 4243 600"
        grep "^.*f is another user's file" $DESK/said"#
    ));
}
