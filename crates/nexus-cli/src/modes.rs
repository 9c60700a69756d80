//! Parses the mode argument of `nexus chmod`: octal (`755`) or symbolic (`+x`, `u=rw,go-w`).

use std::str::FromStr;

use crate::shared_args;

const ALL: u32 = 0o777;
/// The bits that `+` and `=` can set when the clause has no `u`, `g`, `o` or `a`, as with umask
/// 022.
const UNNAMED: u32 = 0o755;
const EXECUTE: u32 = 0o111;
const SIGNS: [char; 3] = ['+', '-', '='];

#[derive(Clone, Debug)]
pub(crate) enum Mode {
    Exactly(u32),
    Changed(Vec<Clause>),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Clause {
    cleared: u32,
    set: u32,
}

impl Clause {
    pub(crate) fn applied_to(self, bits: u32) -> u32 {
        (bits & !self.cleared) | self.set
    }

    fn read(text: &str) -> Option<Self> {
        let (who, rest) = text.split_at(text.find(SIGNS)?);
        let (sign, what) = rest.split_at(1);
        let bits = |letters: &str, table: &[(char, u32)]| {
            let of = |letter| table.iter().find(|(known, _)| *known == letter);
            let mut letters = letters.chars();
            letters.try_fold(0, |bits, letter| Some(bits | of(letter)?.1))
        };
        let who = bits(who, &[('u', 0o700), ('g', 0o070), ('o', 0o007), ('a', ALL)])?;
        let what = bits(what, &[('r', 0o444), ('w', 0o222), ('x', EXECUTE)])?;
        let (losing, gaining) = if who == 0 { (ALL, UNNAMED) } else { (who, who) };
        let (cleared, set) = match sign {
            "+" => (0, gaining & what),
            "-" => (losing & what, 0),
            _ => (losing, gaining & what),
        };
        Some(Self { cleared, set })
    }
}

impl FromStr for Mode {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let clauses = || text.split(',').map(Clause::read).collect::<Option<_>>();
        let exact = shared_args::mode(text).ok().map(Self::Exactly);
        exact
            .or_else(|| clauses().map(Self::Changed))
            .ok_or("permission bits are octal digits like 644 or 0755, or changes of r, w and x like +x or u=rw,go-w")
    }
}
