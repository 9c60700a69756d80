//! Checks that random file operations have the same results in a run as on a disk: at every
//! checkpoint, after a keep, and after an undo.

use nexus_tests::{Random, widened};

use super::Desk;

const PROJECT: &str = "mkdir -p a/a a/b b; for file in c a/c a/a/a a/a/b a/b/c b/a; do echo $file > $file; done; ln -s c b/b";
const LOOK: &str = r"find . -printf '%p %y %m %l\n' | sort; grep -ra '' . | sort";

fn path(random: &mut Random) -> String {
    let names = (0..=random.below(3)).map(|_| ["a", "b", "c"][random.below(3)]);
    names.collect::<Vec<_>>().join("/")
}

fn step(random: &mut Random) -> String {
    let (one, other, number) = (path(random), path(random), random.below(1000));
    let command = match random.below(13) {
        0 => format!("echo {number} > {one}"),
        1 | 2 => format!("echo {number} >> {one}"),
        3 => format!("rm -r {one}"),
        4 | 5 => format!("mkdir -p {one}"),
        6..=8 => format!("mv -T {one} {other}"),
        9 => format!("ln -T {one} {other}"),
        10 => format!("ln -sT {other} {one}"),
        11 => format!("chmod 7{}0 {one}", number % 8),
        _ => format!("truncate -s 2 {one}"),
    };
    format!("({command}) 2>/dev/null && echo yes || echo no\n")
}

#[test]
fn random_work_ends_as_it_does_on_a_disk() {
    for seed in 1..=widened(3) as u64 {
        let mut random = Random::new(seed);
        let (desk, twin) = (Desk::with(PROJECT), Desk::with(PROJECT));
        let (before, mut points) = (desk.sh(LOOK), Vec::new());
        for round in 0..4 {
            let work: String = (0..40).map(|_| step(&mut random)).collect();
            // Write one file in every round, so that each round creates a checkpoint.
            let work = format!("{work}echo {round} > round\n{LOOK}");
            std::fs::write(desk.home().join("work"), &work).unwrap();
            assert_eq!(
                desk.sh("nexus run exec -q r -- sh ~/work"),
                twin.sh(&work),
                "seed {seed}:\n{work}"
            );
            points.push(twin.sh(LOOK));
        }
        std::fs::write(desk.home().join("work"), LOOK).unwrap();
        for point in [2, 1, 3, 4] {
            let seen = desk.sh(&format!(
                "nexus run back r {point} >/dev/null; nexus run exec -q r -- sh ~/work"
            ));
            assert_eq!(seen, points[point - 1], "seed {seed}, point {point}");
        }
        assert_eq!(desk.sh(LOOK), before, "seed {seed}");
        for (action, expected) in [
            ("keep", &points[3]),
            ("undo", &before),
            ("keep", &points[3]),
        ] {
            desk.sh(&format!("nexus run {action} r"));
            assert_eq!(&desk.sh(LOOK), expected, "seed {seed}, {action}");
        }
    }
}
