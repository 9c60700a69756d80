//! A differential test that sends the same random permission checks to Nexus, SpiceDB and OpenFGA.
//! `cargo xtask differential` runs it.

#![expect(clippy::print_stdout, reason = "it reports on its output")]

mod circles;
#[path = "../../src/reference/random.rs"]
mod random;
mod rival;
mod schema;
mod tally;
mod world;

use schema::Dialect;
use tally::Tally;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const RECORDED_WORLDS: u64 = 50;

fn main() -> Result<()> {
    match &Vec::from_iter(std::env::args().skip(1))[..] {
        [word] if word == "record" => record(),
        [seed, worlds] => compare(seed.parse()?, worlds.parse()?),
        _ => Err("pass the first seed and the number of worlds, or `record`".into()),
    }
}

fn compare(seed: u64, worlds: u64) -> Result<()> {
    let mut unexplained = 0;
    for dialect in Dialect::ALL {
        let answers = rival::answers(dialect, seed..seed + worlds)?;
        let tally = Tally::of(dialect, seed, &answers)?;
        for difference in &tally.unexplained {
            println!("{difference}");
        }
        println!("{}: the same {:?}", dialect.name(), tally.same);
        println!("{:>7} where a cycle is excluded", tally.excluded_circles);
        println!("{:>7} unexplained", tally.unexplained.len());
        println!("{:>7} of {worlds} schemas refused", tally.refused);
        unexplained += tally.unexplained.len();
    }
    match unexplained {
        0 => Ok(()),
        _ => Err(format!("{unexplained} differences are not explained").into()),
    }
}

fn record() -> Result<()> {
    for dialect in Dialect::ALL {
        std::fs::write(
            recording(dialect),
            rival::answers(dialect, 0..RECORDED_WORLDS)?,
        )?;
    }
    Ok(())
}

fn recording(dialect: Dialect) -> String {
    let (package, name) = (env!("CARGO_MANIFEST_DIR"), dialect.name());
    format!("{package}/examples/differential/recorded/{name}.txt")
}

/// In randomly generated worlds, checks return the same results as were recorded from SpiceDB and
/// OpenFGA.
#[test]
fn checks_agree_with_recorded_rivals() {
    for dialect in Dialect::ALL {
        let answers = std::fs::read_to_string(recording(dialect)).unwrap();
        assert_eq!(answers.lines().count() as u64, RECORDED_WORLDS);
        let unexplained = Tally::of(dialect, 0, &answers).unwrap().unexplained;
        assert!(
            unexplained.is_empty(),
            "{}\nif the worlds were changed, run `cargo xtask differential --record`",
            unexplained[0]
        );
    }
}
