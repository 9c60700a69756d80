//! The services of a zone, each a closed module over `nexus-service-api` and the stores of
//! `nexus-store-api`.
//!
//! * [`identity`]: keys, and whose they are.
//! * [`authorizer`]: what a key's rights and prefix allow.
//! * [`rates`]: how often a key may ask.
//! * [`records`]: questions in SQL, and the tables that answer them.
//! * [`sharing`]: roles on files, groups, and the authorizer that goes by them too.
#![deny(missing_docs)]

pub mod authorizer;
pub mod identity;
mod prefix;
pub mod rates;
pub mod records;
pub mod sharing;
mod task;
