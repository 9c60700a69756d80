//! Between the filesystem's types and the messages of calls that are not in the table.

use nexus_api as api;
use nexus_fs::{At, ChangeKind};
use nexus_kernel::{Error, Result};
use nexus_proto::{Field, Wire, v1 as proto};

pub(super) fn at(text: &str) -> Result<At> {
    At::try_from(&api::At::from(text))
}

/// The past state that is asked for; none for the present.
pub(super) fn past(text: &str) -> Result<Option<At>> {
    match at(text)? {
        At::Latest => Ok(None),
        past => Ok(Some(past)),
    }
}

/// A value of an enumeration; `name` is its field.
pub(super) fn value<T: Field<i32>>(name: &'static str, value: i32) -> Result<T> {
    T::take(value).map_err(|error| error.with("field", name))
}

/// An enumeration's value that this build does not know.
pub(super) fn unknown(name: &'static str, value: i32) -> Error {
    Error::invalid("the value is not one this server knows; see proto/nexus/v1")
        .with("field", name)
        .with("value", value)
}

/// Kinds of changes, whose names are the same in both.
pub(super) fn change_kinds(values: &[i32]) -> Result<Vec<ChangeKind>> {
    let kind = |value: &i32| {
        let kind = proto::ChangeKind::try_from(*value).map_err(|_| unknown("kind", *value))?;
        let name = kind.as_str_name().trim_start_matches("CHANGE_KIND_");
        name.to_lowercase().parse()
    };
    values.iter().map(kind).collect()
}

pub(super) fn stat(stat: nexus_fs::Stat) -> proto::Stat {
    api::Stat::from(stat).into_message()
}

pub(super) fn changed(changed: nexus_fs::Changed) -> proto::Changed {
    api::Changed::from(changed).into_message()
}

pub(super) fn version(version: nexus_fs::Version) -> proto::Version {
    api::Version::from(version).into_message()
}

pub(super) fn record(record: nexus_fs::Record) -> proto::Record {
    api::Record::from(record).into_message()
}
