//! The types that record each client's requests and the responses that it received.

use std::collections::BTreeMap;

/// The key of the file that is changed under a lock. All other keys are registers.
pub(crate) const COUNTER: u64 = 0;

/// The value stored in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Value {
    /// An ID that is unique to each write, so that a read identifies the write that it saw.
    pub(crate) id: u64,
    /// The counter's value. It is 0 in a register.
    pub(crate) count: u64,
}

impl Value {
    /// Represents content that no client writes.
    const GARBLED: Self = Self {
        id: u64::MAX,
        count: 0,
    };

    /// Returns the file content for this value. Some contents are too long to be stored inline with
    /// their metadata, so they are replicated as blobs.
    pub(crate) fn content(self) -> String {
        let lines = if self.is_blob() { 2500 } else { 1 };
        format!("{} {}\n", self.id, self.count).repeat(lines)
    }

    pub(crate) fn is_blob(self) -> bool {
        self.id.is_multiple_of(16)
    }

    pub(crate) fn of_content(content: &[u8]) -> Self {
        let text = String::from_utf8_lossy(content);
        let mut numbers = text.split_whitespace().map_while(|word| word.parse().ok());
        let value = numbers.next().zip(numbers.next());
        let value = value.map(|(id, count)| Self { id, count });
        let whole = value.filter(|value| value.content() == text);
        whole.unwrap_or(Self::GARBLED)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    Read,
    Write(Value),
    /// A write on the condition that the file contains `expected`. If that is `None`, the file must
    /// not exist.
    Swap {
        expected: Option<Value>,
        value: Value,
    },
    /// A write of the counter by the holder of the lease with this token.
    Add {
        token: u64,
        value: Value,
    },
    Lock,
    Unlock {
        token: u64,
    },
}

impl Call {
    pub(crate) fn written(self) -> Option<Value> {
        match self {
            Self::Write(value) | Self::Swap { value, .. } | Self::Add { value, .. } => Some(value),
            Self::Read | Self::Lock | Self::Unlock { .. } => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// With the revision of its commit, which for a lease is its token.
    Committed(u64),
    /// What a read found; none if there was no file.
    Saw(Option<Version>),
    /// The lease was given up. That need not be a commit.
    Released,
    /// The condition of a swap did not hold.
    Mismatch,
    /// It was not sent, or the node said that nothing has changed.
    Refused,
    /// It may have happened, or may happen at any later time.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version {
    pub(crate) revision: u64,
    pub(crate) value: Value,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Operation {
    pub(crate) key: u64,
    pub(crate) call: Call,
    pub(crate) outcome: Outcome,
    /// In microseconds since the start of the run, as is `end`.
    pub(crate) begin: u64,
    pub(crate) end: u64,
}

impl Operation {
    /// The version of its file that it made or saw.
    pub(crate) fn version(&self) -> Option<Version> {
        match (self.outcome, self.call.written()) {
            (Outcome::Committed(revision), Some(value)) => Some(Version { revision, value }),
            (Outcome::Saw(version), _) => version,
            _ => None,
        }
    }

    /// A revision that it proves to be committed.
    pub(crate) fn revision(&self) -> Option<u64> {
        match self.outcome {
            Outcome::Committed(revision) => Some(revision),
            _ => self.version().map(|version| version.revision),
        }
    }
}

#[derive(Default)]
pub(crate) struct History {
    pub(crate) operations: Vec<Operation>,
    /// All versions that the cluster has of each key in the end. A key that it could not be asked
    /// for is missing.
    pub(crate) stored: BTreeMap<u64, Vec<Version>>,
}
