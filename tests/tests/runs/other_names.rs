//! Checks that a file that a run hides is also hidden under its other paths, such as bind mounts
//! and Windows home folders.

use super::{Desk, FUNCTIONS};

/// Creates the secret files, and defines `reads FILE...`, which prints the given files that a run
/// can read.
const SECRETS: &str = r#"mount -t tmpfs none /mnt; mkdir -p ~/.ssh ~/notes $XDG_CONFIG_HOME/nexus
    for file in ~/.ssh/id ~/notes/a ~/plain k.pem .env $XDG_CONFIG_HOME/nexus/profile; do echo text > $file; done
    reads() { nexus run -q ${FLAGS:-} -- sh -c 'for file; do cat "$file" >/dev/null 2>&1 && echo "$file"; done; true' sh "$@" | xargs; }
"#;

/// Runs a script in its own mount namespace, with an empty `/mnt`.
#[track_caller]
fn with_mounts(script: &str) {
    let desk = Desk::with("true");
    let file = desk.0.path().join("script");
    std::fs::write(file, format!("{FUNCTIONS}\n{SECRETS}\n{script}")).expect("it is writable");
    desk.sh("unshare -rm sh -eu $DESK/script");
}

#[test]
fn a_mount_of_a_hidden_path_of_its_parent_or_of_its_child_is_hidden() {
    with_mounts(
        r#"mkdir /mnt/all '/mnt/my keys' /mnt/kept ~/.aws; touch /mnt/one
        mount --bind -o ro $DESK /mnt/all; mount --bind ~/.ssh '/mnt/my keys'; mount --bind ~/.ssh/id /mnt/one
        echo text > /mnt/kept/credentials; mount --bind /mnt/kept ~/.aws; home=/mnt/all/home
        same "$(reads $home/.ssh/id '/mnt/my keys/id' /mnt/one /mnt/kept/credentials /mnt/all/config/nexus/profile $home/plain .env)" "$home/plain .env"
        same "$(reads $home/notes/a $home/project/k.pem)" "$home/notes/a $home/project/k.pem"
        mkdir .nexus; printf 'deny = ["~/notes"]\nhidden = ["**/*.pem"]' > .nexus/run.toml
        same "$(reads $home/notes/a $home/project/k.pem $home/plain)" $home/plain
        same "$(FLAGS="--read-only $home/.ssh/id" reads $home/.ssh/id)" $home/.ssh/id
        for path in $home/.ssh /mnt/one /mnt/all/config/nexus/profile; do
            echo "read-only = ['$path']" > .nexus/run.toml
            refused "can only restrict access" nexus run -- true
        done"#,
    );
}

#[test]
fn a_project_works_under_its_second_path() {
    with_mounts(
        r#"mkdir /mnt/work; mount --bind . /mnt/work; cd /mnt/work
        same "$(FLAGS="--hidden $HOME" reads k.pem .env ~/plain)" "k.pem .env"
        same "$(FLAGS="--hidden $HOME/project/k.pem" reads k.pem .env)" .env"#,
    );
}

/// A Windows drive opens one file by many spellings. Here each spelling is a file of its own.
#[test]
fn the_same_secrets_are_hidden_in_the_homes_of_windows_in_any_spelling() {
    with_mounts(
        r#"files="ann/.ssh/id ann/.SSH/id ann/SSH~1/id ANN/.aws/config bob/.cargo/credentials.toml
            ann/AppData/Local/Google/Cookies ann/appdata/x ann/site/.ENV ann/Documents/a.txt"
        for file in $files; do mkdir -p /mnt/c/Users/$(dirname $file); echo text > /mnt/c/Users/$file; done
        all=$(for file in $files; do echo /mnt/c/Users/$file; done) ann=/mnt/c/Users/ann
        same "$(reads $all)" $ann/Documents/a.txt
        same "$(FLAGS="--allow $HOME/.ssh" reads $ann/.ssh/id ~/.ssh/id)" ~/.ssh/id
        same "$(FLAGS="--read-only $ann/.ssh" reads $ann/.ssh/id)" $ann/.ssh/id
        cd $ann/Documents; nexus run -- sh -c 'cat a.txt > b.txt'"#,
    );
}
