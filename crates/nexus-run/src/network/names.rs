//! The DNS server of a run. It never asks another server: it answers each permitted name with an
//! address that it makes up.

use std::net::Ipv4Addr;

use parking_lot::Mutex;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Packet, PacketFlag, RCODE, ResourceRecord, TYPE};

use super::rules::{LOCALHOST, host_name};
use crate::sandbox::network::OWN_ADDRESS;

/// The maximum number of names. Their addresses follow the sandbox's own.
const NAMES_MAX: usize = 8_192;
const LIFETIME_SECONDS: u32 = 3_600;

#[derive(Default)]
pub(super) struct Names(Mutex<Vec<String>>);

impl Names {
    /// Returns the name that an address was made up for.
    pub(super) fn of(&self, address: Ipv4Addr) -> Option<String> {
        let index = address.to_bits().checked_sub(OWN_ADDRESS.to_bits() + 1)?;
        self.0.lock().get(index as usize).cloned()
    }

    fn address_of(&self, name: &str) -> Option<Ipv4Addr> {
        let mut names = self.0.lock();
        let index = names
            .iter()
            .position(|known| known == name)
            .unwrap_or(names.len());
        if index == names.len() && index < NAMES_MAX {
            names.push(name.to_owned());
        }
        (index < NAMES_MAX).then(|| Ipv4Addr::from_bits(OWN_ADDRESS.to_bits() + 1 + index as u32))
    }

    /// Answers a query. `permits` gets the name, and whether it is a query for an IPv4 address.
    pub(super) fn answer(
        &self,
        query: &[u8],
        permits: impl FnOnce(&str, bool) -> bool,
    ) -> Option<Vec<u8>> {
        let query = Packet::parse(query).ok()?;
        let question = query
            .questions
            .first()
            .filter(|_| !query.has_flags(PacketFlag::RESPONSE))?;
        let mut reply = Packet::new_reply(query.id());
        reply.set_flags(
            PacketFlag::RECURSION_DESIRED
                | PacketFlag::RECURSION_AVAILABLE
                | PacketFlag::AUTHORITATIVE_ANSWER,
        );
        reply.questions.push(question.clone());
        // A label may contain any byte, even a dot.
        let labels = question
            .qname
            .as_bytes()
            .map(|label| str::from_utf8(label).ok().filter(|it| !it.contains('.')));
        let name = labels
            .collect::<Option<Vec<_>>>()
            .and_then(|labels| host_name(&labels.join(".")));
        let wants_address = question.qtype == TYPE::A.into();
        let address = name.and_then(|name| match name.rsplit('.').next() {
            Some(LOCALHOST) => Some(Ipv4Addr::LOCALHOST),
            _ if permits(&name, wants_address) => self.address_of(&name),
            _ => None,
        });
        match address {
            Some(address) if wants_address => {
                let record = ResourceRecord::new(
                    question.qname.clone(),
                    CLASS::IN,
                    LIFETIME_SECONDS,
                    RData::A(address.into()),
                );
                reply.answers.push(record);
            }
            Some(_) => {}
            None => *reply.rcode_mut() = RCODE::NameError,
        }
        reply.build_bytes_vec_compressed().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(labels: &[&[u8]]) -> Vec<u8> {
        let name = labels
            .iter()
            .flat_map(|label| [&[label.len() as u8][..], label].concat());
        [0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0]
            .into_iter()
            .chain(name)
            .chain([0, 0, 1, 0, 1])
            .collect()
    }

    #[test]
    fn only_a_well_formed_name_reaches_the_rules() {
        let names = Names::default();
        let reply = names
            .answer(&query(&[b"A", b"Test"]), |name, _| name == "a.test")
            .unwrap();
        let address: [u8; 4] = reply[reply.len() - 4..].try_into().unwrap();
        assert_eq!(names.of(address.into()).unwrap(), "a.test");
        for odd in [&b"evil\0"[..], b"x.a", b"\xff", b"a b"] {
            let reply = names
                .answer(&query(&[odd, b"test"]), |_, _| unreachable!())
                .unwrap();
            assert_eq!(Packet::parse(&reply).unwrap().rcode(), RCODE::NameError);
        }
    }

    #[test]
    fn no_damage_to_a_query_stops_the_server() {
        let (names, whole) = (Names::default(), query(&[b"a", b"test"]));
        for place in 0..whole.len() {
            assert!(names.answer(&whole[..place], |_, _| true).is_none());
            for byte in 0..=u8::MAX {
                let mut damaged = whole.clone();
                damaged[place] = byte;
                names.answer(&damaged, |name, _| host_name(name).is_some());
            }
        }
    }
}
