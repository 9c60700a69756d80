//! How an operation meets a zone mount: its rule, and what is rewritten in its request and response.

mod answers;
mod parts;

pub use answers::{Outward, Rewriter};
pub use parts::{Parts, Texts};

/// What an operation does at a mount point. Every declaration names one of these.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AtMount {
    /// It is served in the caller's zone, and is refused if it names a mounted path.
    Stays,
    /// Like `Stays`. The response names the mounts below its paths, which it leaves out.
    StaysAndNames,
    /// It is served in the zone that its paths lead to, and does not concern what is below them.
    Crosses,
    /// It is served in the zone that its paths lead to. The response names the mounts below them.
    CrossesAndNames,
    /// It is served in the zone that its paths lead to. The router includes the zones below them, and
    /// names those that it leaves out.
    FansOut,
    /// It is served in the caller's zone, by a service that follows its paths through mounts and into
    /// the subzones below them. The response names the other mounts below them.
    Follows,
    /// Like `Follows`, but it is served in the zone that its paths lead to.
    CrossesAndFollows,
}

impl AtMount {
    /// Returns whether the operation is sent to other zones, and is served to guests.
    #[must_use]
    pub const fn crosses(self) -> bool {
        !matches!(self, Self::Stays | Self::StaysAndNames | Self::Follows)
    }
}

/// Expands an [`AtMount`] into the members that an operation needs to cross. The operation's response
/// must then be [`Outward`].
#[doc(hidden)]
#[macro_export]
macro_rules! at_mount {
    ($trait:ident Stays) => {};
    ($trait:ident StaysAndNames) => {};
    ($trait:ident Follows) => {};
    ($trait:ident $rule:ident) => {
        $crate::at_mount! { $trait $rule |it: &Self| Some(it.clone()) }
    };
    (Operation $rule:ident $copy:expr) => {
        $crate::at_mount! { @members Answer $copy }
    };
    (Streamed $rule:ident $copy:expr) => {
        $crate::at_mount! { @members Item $copy }
    };
    (@members $output:ident $copy:expr) => {
        fn duplicate(&self) -> Option<Self> {
            let copy: fn(&Self) -> Option<Self> = $copy;
            copy(self)
        }

        fn rewrite(
            answer: &mut Self::$output,
            rewriter: &std::sync::Arc<dyn $crate::crossing::Rewriter>,
        ) -> nexus_kernel::Result<()> {
            $crate::crossing::Outward::outward(answer, rewriter)
        }
    };
}
