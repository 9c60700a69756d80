//! Protobuf conversions for the requests that change files and directories.

use nexus_api::{
    BatchStep, Copy, MakeDirectory, MkdirOptions, MoveOptions, Precondition, Rename, Replace, ask,
};
use nexus_kernel::{Durability, Error, Result};

use super::{Field, Wire, enumerations, messages, requests};
use crate::v1;
use crate::v1::batch_step::Step;
use crate::v1::precondition::Must;

enumerations! {
    Replace = Replace { Allow, Refuse, Exchange } or Allow;
}

messages! {
    Changed = Changed { revision, stat, warnings, replication, }
    BatchChanged = BatchResponse { changes, }
    Edit = Edit { old, new, hint_line, all, }
    EditDifference = EditDifference { line, quoted, found, }
    EditMatch = EditMatch {
        edit_index, strategy, similarity, line_start, line_end, original_text, applied,
        match_count, lines, problem, differences, already_at,
    }
    Edited = EditResponse { replication, applied, diff, matches, stat, revision, problem, warnings, }
    WriteOptions = WriteOptions { precondition, durability, parents, mode, metadata, source, }
}

requests! {
    MakeSymlink = SymlinkRequest { target, path, durability, }
    MakeHardLink = HardLinkRequest { existing, path, durability, }
    EditFile = EditRequest { path, edits, if_match, fuzzy_threshold, preview, durability, }
    Append = AppendRequest { path, content, options, }
    WriteBasedOn = WriteBasedOnRequest { path, content, based_on, options, }
    Remove = RemoveRequest { path, recursive, durability, if_match, }
    ChangeAttributes = SetAttributesRequest {
        path, mode, uid, gid, modified = modified_ns, size, durability, if_match,
    }
    Batch = BatchRequest { steps, durability, }
}

impl Wire for nexus_api::MergedWrite {
    type Message = v1::WriteBasedOnResponse;

    fn into_message(self) -> Self::Message {
        v1::WriteBasedOnResponse {
            changed: self.changed.give(),
            merged: self.merged,
        }
    }

    fn from_message(message: Self::Message) -> Result<Self> {
        Ok(Self::new(Field::take(message.changed)?, message.merged))
    }
}

impl Field<Option<v1::Precondition>> for Precondition {
    fn give(self) -> Option<v1::Precondition> {
        let must = match self {
            Self::None => None,
            Self::Etag(etag) => Some(Must::Etag(etag)),
            Self::Exists => Some(Must::Exists(true)),
            Self::Absent => Some(Must::Absent(true)),
        };
        Some(v1::Precondition { must })
    }

    fn take(precondition: Option<v1::Precondition>) -> Result<Self> {
        Ok(
            match precondition.and_then(|precondition| precondition.must) {
                None | Some(Must::Exists(false) | Must::Absent(false)) => Self::None,
                Some(Must::Etag(etag)) => Self::Etag(etag),
                Some(Must::Exists(true)) => Self::Exists,
                Some(Must::Absent(true)) => Self::Absent,
            },
        )
    }
}

/// Combines the options and the durability, which are separate fields in the message.
fn mkdir(options: Option<v1::MkdirOptions>, durability: Durability) -> MkdirOptions {
    let v1::MkdirOptions {
        parents,
        exist_ok,
        mode,
    } = options.unwrap_or_default();
    MkdirOptions {
        parents,
        exist_ok,
        mode,
        durability,
    }
}

fn mkdir_message(parents: bool, exist_ok: bool, mode: Option<u32>) -> Option<v1::MkdirOptions> {
    Some(v1::MkdirOptions {
        parents,
        exist_ok,
        mode,
    })
}

/// Decodes the options of a rename or copy, apart from the durability, which is a separate field.
fn move_options(options: Option<v1::MoveOptions>) -> Result<(Replace, bool)> {
    let v1::MoveOptions { replace, parents } = options.unwrap_or_default();
    Ok((Field::take(replace)?, parents))
}

fn move_message(replace: Replace, parents: bool) -> Option<v1::MoveOptions> {
    Some(v1::MoveOptions {
        replace: replace.give(),
        parents,
    })
}

impl Wire for MakeDirectory {
    type Message = v1::MkdirRequest;

    fn into_message(self) -> Self::Message {
        v1::MkdirRequest {
            path: self.path,
            options: mkdir_message(self.parents, self.exist_ok, self.mode),
            durability: self.durability.give(),
        }
    }

    fn from_message(message: Self::Message) -> Result<Self> {
        let options = mkdir(message.options, Field::take(message.durability)?);
        Ok(ask!(Self {
            path: message.path,
            parents: options.parents,
            exist_ok: options.exist_ok,
            mode: options.mode,
            durability: options.durability,
        }))
    }
}

/// Implements `Wire` for rename and copy, whose messages have the same fields.
macro_rules! moves {
    ($($noun:ident = $message:ident;)*) => {$(
        impl Wire for $noun {
            type Message = v1::$message;

            fn into_message(self) -> Self::Message {
                v1::$message {
                    from: self.from,
                    to: self.to,
                    if_match: self.if_match,
                    options: move_message(self.replace, self.parents),
                    durability: self.durability.give(),
                }
            }

            fn from_message(message: Self::Message) -> Result<Self> {
                let (replace, parents) = move_options(message.options)?;
                Ok(ask!(Self {
                    from: message.from,
                    to: message.to,
                    if_match: message.if_match,
                    replace,
                    parents,
                    durability: Field::take(message.durability)?,
                }))
            }
        }
    )*};
}

moves! {
    Rename = RenameRequest;
    Copy = CopyRequest;
}

impl Field<v1::BatchStep> for BatchStep {
    fn give(self) -> v1::BatchStep {
        let moved = |from, to, options: MoveOptions| v1::BatchMove {
            from,
            to,
            options: move_message(options.replace, options.parents),
        };
        let step = match self {
            Self::Write {
                path,
                content,
                options,
            } => Step::Write(v1::BatchWrite {
                path,
                content,
                options: options.give(),
            }),
            Self::Remove {
                path,
                recursive,
                if_match,
            } => Step::Remove(v1::BatchRemove {
                path,
                recursive,
                if_match,
            }),
            Self::Rename { from, to, options } => Step::Rename(moved(from, to, options)),
            Self::Mkdir { path, options } => Step::Mkdir(v1::BatchMkdir {
                path,
                options: mkdir_message(options.parents, options.exist_ok, options.mode),
            }),
            Self::Copy { from, to, options } => Step::Copy(moved(from, to, options)),
        };
        v1::BatchStep { step: Some(step) }
    }

    fn take(step: v1::BatchStep) -> Result<Self> {
        let options = |options| {
            let (replace, parents) = move_options(options)?;
            Ok::<_, Error>(MoveOptions {
                replace,
                parents,
                durability: Durability::default(),
            })
        };
        let empty = || Error::invalid("a step of the batch is empty; remove it");
        Ok(match step.step.ok_or_else(empty)? {
            Step::Write(write) => Self::Write {
                path: write.path,
                content: write.content,
                options: Field::take(write.options)?,
            },
            Step::Remove(remove) => Self::Remove {
                path: remove.path,
                recursive: remove.recursive,
                if_match: remove.if_match,
            },
            Step::Rename(moved) => Self::Rename {
                from: moved.from,
                to: moved.to,
                options: options(moved.options)?,
            },
            Step::Mkdir(made) => Self::Mkdir {
                path: made.path,
                options: mkdir(made.options, Durability::default()),
            },
            Step::Copy(moved) => Self::Copy {
                from: moved.from,
                to: moved.to,
                options: options(moved.options)?,
            },
        })
    }
}
