//! Zone mounts.
//!
//! | modules | purpose |
//! | --- | --- |
//! | `router` | The path of a request, and the operations that span several zones |
//! | `space`, `zone_space`, `root_space` | Where the mounts of a tree are |
//! | `mapping`, `names`, `globs`, `feeds`, `idempotency` | What is rewritten at a mount |
//! | `entrance` | What a guest may ask |
//! | `mounting`, `reconciling`, `splitting`, `trash` | The life cycle of mounts |
//! | `ended` | The mounts that only earlier states of a tree have |
//! | `rules`, `inheritance`, `gaps`, `adopting` | Subzones, which follow the rules above them |
//! | `removal`, `grants` | How the mount point of a subzone is removed, and who sees it |
//! | `replacing` | What a restored zone keeps of the zone that it replaces |
//! | `forking` | Forks and merges that include subzones |
//! | `quotas`, `accounts`, `retention` | The limits that subzones share with the zones above them |
//! | `managing`, `topology`, `lease` | How zones agree on a change of mounts |
//! | `at_sites` | Mounts in a zone whose Raft group spans sites |
//! | `sharing`, `joining` | Mounts between clusters |
//! | `snapshot_parts` | Snapshots that include several zones |
//! | `links`, `placement` | Public links, and home directories, in a tree of zones |
//! | `sub_agents` | The agents whose work an undo of their delegator includes, in every zone |
//! | `erasure` | Each zone's share of an erasure |
//! | `itinerary` | Where a request went, so that followers can relay the next |
//! | `tree_watch` | The change feeds of several zones as one stream |

pub(crate) mod accounts;
pub(crate) mod adopting;
pub(crate) mod at_sites;
pub(crate) mod ended;
pub(crate) mod entrance;
pub(crate) mod erasure;
pub(crate) mod feeds;
mod fork_roles;
pub(crate) mod forking;
pub(crate) mod gaps;
pub(crate) mod globs;
pub(crate) mod grants;
pub(crate) mod hooks;
pub(crate) mod idempotency;
pub(crate) mod inheritance;
pub(crate) mod itinerary;
pub(crate) mod joining;
pub(crate) mod lease;
pub(crate) mod links;
pub(crate) mod managing;
pub(crate) mod mapping;
pub(crate) mod mounting;
pub(crate) mod moves;
pub(crate) mod names;
pub(crate) mod placement;
pub(crate) mod quotas;
pub(crate) mod read_audit;
pub(crate) mod reconciling;
pub(crate) mod removal;
pub(crate) mod replacing;
pub(crate) mod retention;
pub(crate) mod reviewing;
pub(crate) mod root_space;
pub(crate) mod router;
pub(crate) mod rules;
pub(crate) mod sharing;
pub(crate) mod snapshot_parts;
pub(crate) mod space;
pub(crate) mod splitting;
pub(crate) mod sub_agents;
pub(crate) mod topology;
pub(crate) mod trash;
pub(crate) mod tree_watch;
pub(crate) mod zone_space;
