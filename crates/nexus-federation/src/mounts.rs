//! Zone mounts.
//!
//! | modules | purpose |
//! | --- | --- |
//! | `router` | The path of a request, and the operations that span several zones |
//! | `space`, `zone_space`, `root_space` | Where the mounts of a tree are |
//! | `rules`, `mapping`, `answers`, `names`, `globs`, `feeds`, `idempotency` | What is rewritten at a mount |
//! | `entrance` | What a guest may ask |
//! | `mounting`, `reconciling`, `splitting`, `trash` | The life cycle of mounts |
//! | `managing`, `topology`, `lease` | How zones agree on a change of mounts |
//! | `sharing`, `joining` | Mounts between clusters |
//! | `sub_agents` | The agents whose work an undo of their delegator includes, in every zone |
//! | `tree_watch` | The change feeds of several zones as one stream |

pub(crate) mod answers;
pub(crate) mod entrance;
pub(crate) mod feeds;
pub(crate) mod globs;
pub(crate) mod idempotency;
pub(crate) mod joining;
pub(crate) mod lease;
pub(crate) mod managing;
pub(crate) mod mapping;
pub(crate) mod mounting;
pub(crate) mod names;
pub(crate) mod reconciling;
pub(crate) mod root_space;
pub(crate) mod router;
pub(crate) mod rules;
pub(crate) mod sharing;
pub(crate) mod space;
pub(crate) mod splitting;
pub(crate) mod sub_agents;
pub(crate) mod topology;
pub(crate) mod trash;
pub(crate) mod tree_watch;
pub(crate) mod zone_space;
