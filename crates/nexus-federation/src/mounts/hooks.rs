//! Carries the messages between the hooks and other automation of a zone and of those that it mounts.

use nexus_api::Right;
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::guest::mount_ended;
use serde_json::Value;

use crate::mounts::space::Space;
use crate::site::Site;
use crate::transport::calls::Call;
use crate::transport::claim::Claim;
use crate::transport::messages::HookMessage;

/// The sender of a message to a zone's hooks.
pub enum HookSender {
    /// One of the zone's subzones.
    Subzone {
        /// The name of the subzone.
        zone: String,
        /// The path of its mount point.
        path: String,
    },
    /// The parent zone, which acts as this guest.
    Parent(Box<Context>),
}

#[compile_once]
impl Site {
    /// Sends a message to the hooks of this subzone's parent.
    ///
    /// # Errors
    ///
    /// `NotFound` if this is no longer a subzone, and the errors of the parent.
    pub async fn ask_hooks_above(&self, body: Value) -> Result<Value> {
        let parent = self.state.parent().ok_or_else(mount_ended)?;
        let message = HookMessage {
            reference: parent.reference,
            parent: None,
            body,
        };
        self.call(&parent.zone, Call::Hook(Box::new(message))).await
    }

    /// Sends a message to the hooks of the subzone that is mounted at an inode.
    ///
    /// # Errors
    ///
    /// `Unsupported` for any other mount, and the errors of the subzone.
    pub async fn ask_hooks_below(&self, who: &Context, ino: u64, body: Value) -> Result<Value> {
        let point = self.point(who, ino).await?;
        let Some(zone) = point.mount.label().filter(|_| point.mount.is_subzone()) else {
            return Err(point.across(
                "the path is in a mounted zone, which this zone's plugins do not reach; enable the \
                 plugin in that zone",
            ));
        };
        let claim = Claim::within_cluster(who, &point, Right::Read).await?;
        let message = HookMessage {
            reference: point.mount.reference.clone(),
            parent: Some((self.state.name.clone(), claim)),
            body,
        };
        self.call(&zone, Call::Hook(Box::new(message))).await
    }

    /// Tells the automation of a zone that this one has changed. Returns whether any was asleep.
    ///
    /// # Errors
    ///
    /// `Unavailable` if that zone cannot be reached.
    pub async fn wake_automation_of(&self, follower: &str) -> Result<bool> {
        let call = Call::Wake(self.state.name.clone());
        Ok(self.try_call::<bool>(follower, call).await? == Some(true))
    }

    pub(crate) async fn answer_hook_message(&self, message: HookMessage) -> Result<Value> {
        self.state.check_not_shared()?;
        let sender = if let Some((home, claim)) = message.parent {
            let reference = self.admit_through(&home, &message.reference)?;
            let mut guest = Context::system();
            claim.admit(&self.state, &reference, &mut guest).await?;
            HookSender::Parent(Box::new(guest))
        } else {
            let mount = self.state.mount_with(&message.reference);
            let mount = mount.filter(|it| it.is_subzone()).ok_or_else(mount_ended)?;
            let way = self.state.last_way_to(mount.ino).await?;
            let (zone, (path, _)) = mount.label().zip(way).ok_or_else(mount_ended)?;
            HookSender::Subzone { zone, path }
        };
        self.node.answer_hooks(sender, message.body).await
    }
}
