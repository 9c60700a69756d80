//! The error type that every layer of Nexus uses.

use std::borrow::Cow;
use std::fmt;

/// `Result` with the kernel's [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

type Source = Box<dyn std::error::Error + Send + Sync + 'static>;

/// The category of an error, which a program can use to decide what to do. Each front end has one
/// table that maps these kinds to the statuses of its protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// The requested item does not exist.
    NotFound,
    /// The item to be created already exists.
    AlreadyExists,
    /// A file was given where a directory is needed, or the reverse.
    WrongType,
    /// A directory that must be empty has entries.
    NotEmpty,
    /// The request is malformed. Sending it again will fail in the same way.
    InvalidArgument,
    /// The request has no valid credential.
    Unauthenticated,
    /// The caller is authenticated but is not allowed to do this.
    PermissionDenied,
    /// The state differs from what the caller expected, for example because of a stale etag or a
    /// concurrent change.
    Conflict,
    /// A limit on a size or a count was reached, a quota is used up, or the disk is full.
    LimitExceeded,
    /// This driver, mode or build does not support the operation.
    Unsupported,
    /// A store or peer failed or cannot be reached. Retrying may help.
    Unavailable,
    /// Stored data differs from what was written.
    Corrupt,
}

impl Kind {
    /// Returns the name of the kind in `snake_case`, as it appears in responses and logs.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NotFound => "not_found",
            Self::AlreadyExists => "already_exists",
            Self::WrongType => "wrong_type",
            Self::NotEmpty => "not_empty",
            Self::InvalidArgument => "invalid_argument",
            Self::Unauthenticated => "unauthenticated",
            Self::PermissionDenied => "permission_denied",
            Self::Conflict => "conflict",
            Self::LimitExceeded => "limit_exceeded",
            Self::Unsupported => "unsupported",
            Self::Unavailable => "unavailable",
            Self::Corrupt => "corrupt",
        }
    }

    /// Returns the kind that [`Kind::as_str`] gives this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.as_str() == name)
    }
}

/// Whether a failed mutation may have taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// Nothing changed.
    NotApplied,
    /// The change may or may not have happened, or may still happen. Read before you retry, or retry
    /// with the same transaction id.
    Unknown,
}

/// An error that states what failed, on what, why, and what to do about it.
///
/// The message and the context are meant for the caller. [`source`] holds internal details and is
/// only for logs.
///
/// [`source`]: std::error::Error::source
pub struct Error(Box<Inner>);

struct Inner {
    kind: Kind,
    outcome: Outcome,
    message: Cow<'static, str>,
    context: Vec<(&'static str, String)>,
    source: Option<Source>,
}

impl Error {
    /// Creates an error of `kind` for a request that changed nothing. `message` should state the
    /// reason and what to do next.
    #[must_use]
    pub fn new(kind: Kind, message: impl Into<Cow<'static, str>>) -> Self {
        Self(Box::new(Inner {
            kind,
            outcome: Outcome::NotApplied,
            message: message.into(),
            context: Vec::new(),
            source: None,
        }))
    }

    /// Adds a named value to the context, such as a path, a key or a limit.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl fmt::Display) -> Self {
        self.0.context.push((name, value.to_string()));
        self
    }

    /// Attaches the underlying cause, which appears only in logs.
    #[must_use]
    pub fn because(mut self, source: impl Into<Source>) -> Self {
        self.0.source = Some(source.into());
        self
    }

    /// Marks the change as possibly applied.
    #[must_use]
    pub fn outcome_unknown(mut self) -> Self {
        self.0.outcome = Outcome::Unknown;
        self
    }

    /// Returns an error with the same kind, message and context, for a request that changed nothing.
    #[must_use]
    pub fn to_not_applied(&self) -> Self {
        let mut copy = Self::new(self.0.kind, self.0.message.clone());
        copy.0.context.clone_from(&self.0.context);
        copy
    }

    /// Returns the category of the error.
    #[must_use]
    pub fn kind(&self) -> Kind {
        self.0.kind
    }

    /// Returns whether the change may have been applied.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        self.0.outcome
    }

    /// Returns the human-readable message, without the context.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns the named values of the context, in the order in which they were added.
    #[must_use]
    pub fn context(&self) -> &[(&'static str, String)] {
        &self.0.context
    }

    /// Returns the context values with their names, so that a layer can rewrite the paths in them.
    pub fn context_mut(&mut self) -> impl Iterator<Item = (&'static str, &mut String)> {
        self.0.context.iter_mut().map(|(name, text)| (*name, text))
    }

    /// Returns the first context value with this name.
    #[must_use]
    pub fn fact(&self, name: &str) -> Option<&str> {
        let found = self.0.context.iter().find(|(key, _)| *key == name);
        found.map(|(_, value)| value.as_str())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)?;
        for (i, (name, value)) in self.0.context.iter().enumerate() {
            let lead = if i == 0 { " (" } else { ", " };
            write!(f, "{lead}{name}: {value}")?;
        }
        if !self.0.context.is_empty() {
            f.write_str(")")?;
        }
        if self.0.outcome == Outcome::Unknown {
            f.write_str("; the change may have been applied")?;
        }
        Ok(())
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}] {self}", self.0.kind.as_str())?;
        if let Some(source) = &self.0.source {
            write!(f, ": {source:?}")?;
        }
        Ok(())
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        let source = self.0.source.as_deref()?;
        Some(source)
    }
}

macro_rules! shorthand {
    ($($name:ident => $kind:ident),* $(,)?) => {
        impl Kind {
            /// Every kind, for the generated reference of errors.
            #[doc(hidden)]
            pub const ALL: &'static [Self] = &[$(Self::$kind),*];
        }

        impl Error {
            $(
                #[doc = concat!("An error of kind [`Kind::", stringify!($kind), "`].")]
                #[must_use]
                pub fn $name(message: impl Into<Cow<'static, str>>) -> Self {
                    Self::new(Kind::$kind, message)
                }
            )*
        }
    };
}

shorthand! {
    not_found => NotFound,
    already_exists => AlreadyExists,
    wrong_type => WrongType,
    not_empty => NotEmpty,
    invalid => InvalidArgument,
    unauthenticated => Unauthenticated,
    denied => PermissionDenied,
    conflict => Conflict,
    limit => LimitExceeded,
    unsupported => Unsupported,
    unavailable => Unavailable,
    corrupt => Corrupt,
}
