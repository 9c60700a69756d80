//! What is rewritten in this crate's responses when they come back through a mount.

use std::sync::Arc;

use nexus_api::crossing::{Outward, Rewriter};
use nexus_kernel::Result;

use crate::{Record, objects};

nexus_api::outward! {
    objects::Object { name owner }
    objects::OpenedObject { part object }
    objects::UploadName {}
    objects::Multipart {}
    objects::Part {}
}

nexus_api::outward_record!(Record);

impl Outward for objects::ObjectPage {
    fn outward(&mut self, mapping: &Arc<dyn Rewriter>) -> Result<()> {
        self.entries
            .iter_mut()
            .try_for_each(|entry| entry.1.outward(mapping))
    }
}

impl Outward for objects::DeletedObjects {
    fn outward(&mut self, mapping: &Arc<dyn Rewriter>) -> Result<()> {
        let results = std::mem::take(&mut self.0).into_iter();
        self.0 = results
            .map(|it| it.map_err(|error| mapping.error(error)))
            .collect();
        Ok(())
    }
}
