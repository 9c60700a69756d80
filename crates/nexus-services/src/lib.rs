//! The services of a zone, each a closed module over `nexus-service-api` and the stores of
//! `nexus-store-api`. This crate is meant for users who embed Nexus.
//!
//! * [`identity`]: keys, and the users and agents whose they are.
//! * [`authorizer`]: what a key's rights and prefix allow.
//! * [`rates`]: how often a key may ask.
//! * [`records`]: questions in SQL, and the tables that answer them.
//! * [`sharing`]: roles on files, groups, and the authorizer that goes by them too.
//! * [`links`]: addresses at which files are read without a key.
//! * [`audit`]: who was refused what.
//! * [`vault`]: credentials of outside stores, encrypted.
//! * [`zones`]: of the root zone only, which other zones there are.
#![deny(missing_docs)]

pub mod audit;
pub mod authorizer;
pub mod identity;
pub mod links;
mod prefix;
pub mod rates;
pub mod records;
pub mod register;
pub mod sharing;
pub mod task;
pub mod vault;
pub mod zones;
