//! Makes costly requests take turns for the CPU, and reserves the memory of bulk work and transfers.
//!
//! Work whose cost depends on a file's size, such as an edit, sees to this itself once it knows the size.

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use nexus_api::*;
use nexus_dispatch::AnyRequest;
use nexus_dispatch::requests::{InBucket, Raw};
use nexus_federation::BatchPart;
use nexus_fs::objects::{DeleteBucket, DeleteObjects, ListObjects};
use nexus_kernel::{ByteStream, Result};
use nexus_resources::cpu::offload;
use nexus_resources::memory::{self, Growing};

/// The memory for the plan of a change to a tree, and for merging one text at a time.
pub(crate) const PLAN_BYTES: u64 = 32 << 20;
/// The memory for one step of a batch, without its content, and the most for a whole batch.
const STEP_BYTES: u64 = 4 << 10;
const COMMIT_BYTES: u64 = 128 << 20;
/// The memory for the chunks that a download reads ahead.
const DOWNLOAD_BYTES: u64 = 6 << 20;
/// The memory for the window from which an upload cuts chunks, and for the next one.
const UPLOAD_BYTES: u64 = 16 << 20;
/// An upload of up to one of these sizes needs only that much.
const SMALL_UPLOADS: [u64; 2] = [128 << 10, 1 << 20];
const LIGHT_BATCH_STEPS_MAX: usize = 64;

#[derive(Clone, Copy)]
pub(crate) enum Cost {
    Light,
    /// The request may go through many rows.
    Scan,
    /// The request also keeps what it finds, in about this many bytes.
    Plan(u64),
}

impl Cost {
    pub(crate) fn of(request: &AnyRequest) -> Self {
        let operation = request.operation();
        macro_rules! is {
            ($($type:ty),*) => { $(operation == std::any::TypeId::of::<$type>())||* };
        }
        let lists_tree = request
            .get()
            .is_some_and(|list: &ListDirectory| list.recursive);
        if let Some(batch) = request
            .get::<Batch>()
            .or(request.get::<BatchPart>().map(BatchPart::batch))
        {
            Self::of_steps(&batch.steps)
        } else if let Some(completion) = request.get::<CompleteTask>() {
            Self::of_steps(&completion.steps)
        } else if is!(
            Blame,
            Copy,
            Undo,
            Restore,
            Merge,
            ReviewMerge,
            MergeTexts,
            UpdateFork,
            ListProposals,
            ReviewProposal,
            AcceptProposal,
            RejectProposal,
            ReturnProposal,
            SubmitProposal,
            GetOwnProposal,
            ListActivity,
            ListDeleted,
            ReviewSession,
            DiffTrees,
            FindDuplicates,
            MeasureStorage
        ) || request
            .get()
            .is_some_and(|it: &InBucket<DeleteObjects>| it.request.0.len() > LIGHT_BATCH_STEPS_MAX)
            || request
                .get()
                .is_some_and(|it: &MakeFork| !it.at.is_latest())
        {
            Self::Plan(PLAN_BYTES)
        } else if lists_tree
            || is!(
                InBucket<ListObjects>,
                InBucket<DeleteBucket>,
                Raw<nexus_proto::v1::ScimRequest>,
                MeasureUsage,
                ReadLog,
                ListLastChanges,
                ListSaves,
                DiffSession,
                FindByMetadata,
                FindByTag,
                SubmitTasks,
                ListTasks,
                ListQueues,
                ClearQueue,
                TraceLineage
            )
        {
            Self::Scan
        } else {
            Self::Light
        }
    }

    fn of_steps(steps: &[BatchStep]) -> Self {
        let copies = steps
            .iter()
            .filter(|step| matches!(step, BatchStep::Copy { .. }));
        match copies.count() as u64 * PLAN_BYTES {
            0 if steps.len() <= LIGHT_BATCH_STEPS_MAX => Self::Light,
            for_copies => {
                Self::Plan(COMMIT_BYTES.min(for_copies + steps.len() as u64 * STEP_BYTES))
            }
        }
    }

    pub(crate) fn charge<T: Send + 'static>(
        self,
        work: BoxFuture<'static, Result<T>>,
    ) -> BoxFuture<'static, Result<T>> {
        match self {
            Self::Light => work,
            Self::Scan => offload(work),
            Self::Plan(bytes) => offload(Box::pin(memory::within(bytes, work))),
        }
    }
}

/// Keeps the buffers of a download reserved until its stream is dropped.
pub(crate) async fn download(body: ByteStream, length: u64) -> Result<ByteStream> {
    let reserved = memory::reserve(length.min(DOWNLOAD_BYTES)).await?;
    Ok(Box::pin(body.inspect(move |_| _ = &reserved)))
}

/// Reserves the buffers of an upload in a few steps as it grows, until its stream is dropped.
pub(crate) fn upload(body: ByteStream) -> ByteStream {
    let (kept, mut received) = (Growing::default(), 0);
    Box::pin(body.and_then(move |piece| {
        received += piece.len() as u64;
        let needed = SMALL_UPLOADS
            .into_iter()
            .find(|size| received <= *size)
            .unwrap_or(UPLOAD_BYTES);
        let reserved = kept.clone();
        async move {
            reserved.raise(needed, memory::reserve_incoming).await?;
            Ok(piece)
        }
    }))
}
