//! Lets a site wait until it has what another site had.

use bytes::Bytes;
use nexus_kernel::Result;
use nexus_tree::records::encode;

use super::{Site, not_eventual};
use crate::messages::decode;
use crate::vector::Vector;

#[nexus_macros::declare_send]
impl Site {
    pub(crate) async fn version_vector(&self) -> Result<Bytes> {
        let engine = self.scan().await;
        Ok(encode(&engine.state.vector))
    }

    pub(crate) async fn await_vector(&self, vector: Bytes) -> Result<()> {
        let (wanted, mut own) = (decode::<Vector>(vector)?, self.vector.subscribe());
        let reached = own.wait_for(|it| it.covers_all(&wanted)).await.map(drop);
        reached.map_err(|_| not_eventual())
    }
}
