//! Protobuf conversions for assembling the context of a language model.

use super::{messages, requests};

messages! {
    ContextSource = ContextSource { name, glob, search, memories, text, path, at, limit, tokens, }
    BuiltContext = BuiltContext { text, tokens, revision, included, left_out, }
    ContextPart = ContextPart { source, path, tokens, why, }
}

requests! {
    BuildContext = BuildContextRequest { sources, tokens, at, }
}
