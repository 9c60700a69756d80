//! Runs the contract suite against a third-party S3 server that stores objects as files.

use s3s::auth::SimpleAuth;
use s3s::service::S3ServiceBuilder;
use s3s_fs::FileSystem;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::AbortHandle;

use super::*;
use nexus_test_s3::{ACCESS_KEY, BUCKET, SECRET, serve};

// This omits the cases that a folder cannot support (a name that is also a folder, and segments
// longer than 255 bytes). It also omits concurrent writers, because this server does not check a
// condition and write atomically.
object_store_contract! { files().await =>
    putting::a_blob_comes_back_as_it_was_put,
    putting::an_empty_body_makes_an_empty_blob,
    putting::a_put_replaces_what_was_there,
    putting::a_put_if_absent_leaves_what_is_there,
    putting::a_failed_large_body_leaves_what_was_there,
    putting::a_large_blob_streams_in_and_out,
    reading::a_range_is_cut_at_the_end,
    reading::a_range_at_the_end_is_empty,
    reading::a_range_beyond_the_end_is_refused,
    reading::a_range_of_a_large_blob_selects_bytes,
    removing::delete_says_whether_there_was_a_blob,
    copying::a_copy_obeys_if_absent,
    copying::a_copy_of_a_large_blob_has_the_same_bytes,
    copying::a_copy_of_a_missing_blob_is_not_found,
}

struct Files {
    _folder: TempDir,
    serving: AbortHandle,
}

impl Drop for Files {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

async fn files() -> (Arc<S3Store>, Files) {
    let folder = TempDir::new().unwrap();
    std::fs::create_dir(folder.path().join(BUCKET)).unwrap();
    let mut service = S3ServiceBuilder::new(FileSystem::new(folder.path()).unwrap());
    service.set_auth(SimpleAuth::from_single(ACCESS_KEY, SECRET));
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let serving = tokio::spawn(serve(listener, service.build())).abort_handle();
    let files = Files {
        _folder: folder,
        serving,
    };
    let store = open(config(address).part_bytes(5 << 20)).await;
    (Arc::new(store.unwrap()), files)
}
