//! Generates random schemas that SpiceDB or OpenFGA accepts, each in its own language.

use nexus_relations::Schema;

use crate::random::Random;

/// Both types have the same members, so that every arrow has a target.
pub(crate) const KINDS: [&str; 2] = ["team", "file"];
/// Three relations, then three permissions. Each refers only to earlier members, except through an
/// arrow.
pub(crate) const MEMBERS: [&str; 6] = ["first", "second", "third", "one", "two", "three"];
const RELATIONS: usize = 3;
/// The relation that arrows follow.
pub(crate) const PARENT: &str = "parent";

const SPICEDB_HEAD: &str = "use expiration
use self
caveat when(open bool) { open }
caveat below(level int, limit int) { level < limit }
definition user {}
";
const OPENFGA_HEAD: &str = "model\n  schema 1.1\ntype user\n";
const OPENFGA_TAIL: &str = "condition when(open: bool) { open }
condition below(level: int, limit: int) { level < limit }
";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    SpiceDb,
    OpenFga,
}

impl Dialect {
    pub(crate) const ALL: [Self; 2] = [Self::SpiceDb, Self::OpenFga];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::SpiceDb => "spicedb",
            Self::OpenFga => "openfga",
        }
    }

    pub(crate) fn schema(self, random: &mut Random) -> Schema {
        loop {
            let text = match self {
                Self::SpiceDb => spicedb(random),
                Self::OpenFga => openfga(random),
            };
            match Schema::parse(&text) {
                Ok(schema) => return schema,
                // The only expected rejection is a permission that depends on its own exclusion.
                Err(error) => assert!(error.message().contains("exclu"), "{error}\n{text}"),
            }
        }
    }
}

fn spicedb(random: &mut Random) -> String {
    let traits = ["when", "below", "expiration", "when and expiration"];
    let mut text = SPICEDB_HEAD.to_owned();
    for kind in KINDS {
        let parents = allowed(random, &["team", "file"], &["team#first"], &traits).join(" | ");
        text += &format!("definition {kind} {{\n  relation {PARENT}: {parents}\n");
        for name in &MEMBERS[..RELATIONS] {
            // Use one form of each type, because SpiceDB overlooks the tuples with a caveat in
            // `file with when | file#second`.
            let mut others = vec![
                *random.one_of(&["file", "file#second", "file#three"]),
                *random.one_of(&["team#first", "team#two"]),
            ];
            // SpiceDB rejects a wildcard in a relation that is used as a subject set.
            others.extend((*name == "third").then_some("user:*"));
            let subjects = allowed(random, &["user"], &others, &traits).join(" | ");
            text += &format!("  relation {name}: {subjects}\n");
        }
        for (at, name) in MEMBERS.iter().enumerate().skip(RELATIONS) {
            let value = spicedb_expression(random, &MEMBERS[..at], 2);
            text += &format!("  permission {name} = {value}\n");
        }
        text += "}\n";
    }
    text
}

fn spicedb_expression(random: &mut Random, names: &[&str], depth: usize) -> String {
    if depth > 0 && random.below(4) > 0 {
        let [left, right] = [(); 2].map(|()| spicedb_expression(random, names, depth - 1));
        let sign = random.one_of(&["+", "+", "&", "-"]);
        let (open, close) = random.one_of(&[("(", ")"), ("", "")]);
        return format!("{open}{left} {sign} {right}{close}");
    }
    let target = random.one_of(&MEMBERS);
    match random.below(12) {
        0 => random.one_of(&["nil", "self"]).to_string(),
        1 => format!("{PARENT}.any({target})"),
        2 | 3 => format!("{PARENT}.all({target})"),
        4 | 5 => format!("{PARENT}->{target}"),
        _ => random.one_of(names).to_string(),
    }
}

fn openfga(random: &mut Random) -> String {
    let traits = ["when", "below"];
    let others = ["user:*", "file", "team#first", "file#second", "team#two"];
    let mut text = OPENFGA_HEAD.to_owned();
    for kind in KINDS {
        let parents = allowed(random, &KINDS, &[], &traits).join(", ");
        text += &format!("type {kind}\n  relations\n    define {PARENT}: [{parents}]\n");
        for (at, name) in MEMBERS.iter().enumerate() {
            let mut value = if at < RELATIONS {
                format!(
                    "[{}]",
                    allowed(random, &["user"], &others, &traits).join(", ")
                )
            } else {
                openfga_expression(random, &MEMBERS[..at], 1)
            };
            // OpenFGA rejects a relation that could never hold, so only a union may refer to this
            // member or a later one.
            value += &match random.below(4) {
                0 => format!(" or {} from {PARENT}", random.one_of(&MEMBERS[at..])),
                1 if at > 0 => openfga_operation(random, &MEMBERS[..at], 1),
                _ => String::new(),
            };
            text += &format!("    define {name}: {value}\n");
        }
    }
    text + OPENFGA_TAIL
}

fn openfga_expression(random: &mut Random, names: &[&str], depth: usize) -> String {
    if depth > 0 && random.below(4) > 0 {
        let left = openfga_expression(random, names, depth - 1);
        return format!("({left}{})", openfga_operation(random, names, depth - 1));
    }
    match random.below(3) {
        0 => format!("{} from {PARENT}", random.one_of(names)),
        _ => random.one_of(names).to_string(),
    }
}

/// Generates an operator and its right operand.
fn openfga_operation(random: &mut Random, names: &[&str], depth: usize) -> String {
    let operator = random.one_of(&["or", "and", "but not"]);
    format!(" {operator} {}", openfga_expression(random, names, depth))
}

/// Generates the subject types of a relation: all of `always` and some of `others`. Half of them
/// also appear with one of the `traits`.
fn allowed(random: &mut Random, always: &[&str], others: &[&str], traits: &[&str]) -> Vec<String> {
    let mut allowed = Vec::new();
    for subject in always.iter().chain(others) {
        if always.contains(subject) || random.below(2) == 0 {
            allowed.push(subject.to_string());
            if random.below(2) == 0 {
                allowed.push(format!("{subject} with {}", random.one_of(traits)));
            }
        }
    }
    allowed
}
