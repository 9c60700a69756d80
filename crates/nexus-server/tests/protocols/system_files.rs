//! Tests that the files under `/__sys__` are read-only, and that no route can store an entry that
//! would hide them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use nexus_proto::v1::inodes_client::InodesClient;
use nexus_proto::v1::{FileKind, LinkNameRequest, MakeRequest, RenameNameRequest};
use serde_json::json;
use tonic::Code;

use crate::support::{Bearer, Server};

#[tokio::test]
async fn they_are_read_like_files_and_no_method_changes_them() {
    let server = Server::with_system_files().await;
    let url = "/api/v2/files/__sys__/version";
    let part = server.request("GET", url).header("range", "bytes=1-");
    let part = server.send(part, "").await;
    assert_eq!((part.status.as_u16(), &part.body[..]), (206, &b".2\n"[..]));
    let head = server.send(server.request("HEAD", url), "").await;
    assert_eq!(head.header("content-length"), "4");
    for (method, body) in [("PUT", "x"), ("POST", "x"), ("PATCH", "{}"), ("DELETE", "")] {
        let refused = server.send(server.request(method, url), body).await;
        assert_eq!(refused.status, 403, "{method}");
    }
    let upload = server
        .request("POST", "/api/v2/uploads")
        .header("tus-resumable", "1.0.0")
        .header("upload-length", "0")
        .header(
            "upload-metadata",
            format!("path {}", STANDARD.encode("/__sys__")),
        );
    assert_eq!(server.send(upload, "").await.status, 403);
    let erase = json!({ "path": "/__sys__", "confirm": "/__sys__" });
    assert_eq!(server.post("/api/v2/erase", erase).await.status, 403);
    assert_eq!(server.get(url).await.body, "1.2\n");
}

#[tokio::test]
async fn a_mount_cannot_make_that_name_in_the_root() {
    let server = Server::with_system_files().await;
    let mut inodes =
        InodesClient::with_interceptor(server.channel().await, Bearer(server.admin.clone()));
    let make = |parent, name: &str, kind: FileKind| MakeRequest {
        parent,
        name: name.into(),
        kind: kind.into(),
        mode: 0o755,
        ..MakeRequest::default()
    };
    let directory = inodes.make(make(1, "d", FileKind::Directory)).await;
    let directory = directory.unwrap().into_inner().stat.unwrap().ino;
    let file = inodes
        .make(make(directory, "__sys__", FileKind::File))
        .await;
    let link = LinkNameRequest {
        ino: file.unwrap().into_inner().stat.unwrap().ino,
        parent: 1,
        name: "__sys__".into(),
        ..LinkNameRequest::default()
    };
    let rename = RenameNameRequest {
        from_parent: 1,
        from_name: "d".into(),
        to_parent: 1,
        to_name: "__sys__".into(),
        ..RenameNameRequest::default()
    };
    for refused in [
        inodes.make(make(1, "__sys__", FileKind::File)).await.err(),
        inodes.link(link).await.err(),
        inodes.rename(rename).await.err(),
    ] {
        assert_eq!(refused.unwrap().code(), Code::PermissionDenied);
    }
}

#[tokio::test]
async fn json_rpc_reads_lists_and_searches_them() {
    let server = Server::with_system_files().await;
    let (directory, file) = ("/__sys__", "/__sys__/version");
    let read = server.rpc_ok("read", json!({ "path": file })).await;
    assert_eq!(read["data"], STANDARD.encode("1.2\n"));
    let stat = server.rpc_ok("stat", json!({ "path": file })).await;
    assert_eq!(stat["size"], 4);
    let listed = server.rpc_ok("list", json!({ "path": directory })).await;
    assert_eq!(listed["files"], json!([file]));
    let glob = json!({ "pattern": "v*", "path": directory });
    let found = server.rpc_ok("glob", glob).await;
    assert_eq!(found, json!({ "matches": [file] }));
    // Without a match there is no note that the directory is missing.
    let glob = json!({ "pattern": "x*", "path": directory });
    assert_eq!(server.rpc_ok("glob", glob).await, json!({ "matches": [] }));
    let grep = json!({ "pattern": "[.]2", "path": directory });
    assert_eq!(
        server.rpc_ok("grep", grep).await["results"],
        json!([{ "file": file, "line": 1, "content": "1.2", "match": ".2" }])
    );
}

#[tokio::test]
async fn json_rpc_refuses_to_change_them() {
    let server = Server::with_system_files().await;
    let (directory, file) = ("/__sys__", "/__sys__/version");
    let stored = json!({ "path": "/a", "content": "x" });
    server.rpc_ok("write", stored).await;
    for (method, params) in [
        ("write", json!({ "path": file, "content": "x" })),
        ("append", json!({ "path": file, "content": "x" })),
        ("edit", json!({ "path": file, "edits": [["1.2", "x"]] })),
        (
            "write_batch",
            json!({ "files": [["/b", "x"], [file, "x"]] }),
        ),
        ("delete", json!({ "path": file })),
        ("mkdir", json!({ "path": directory })),
        ("rmdir", json!({ "path": directory, "recursive": true })),
        ("rename", json!({ "old_path": "/a", "new_path": directory })),
        ("copy", json!({ "src_path": "/a", "dst_path": file })),
        ("register_workspace", json!({ "path": directory })),
    ] {
        let error = server.rpc_error(method, params).await;
        assert_eq!(error["code"], -32003, "{method}: {error}");
    }
    let all = server.rpc_ok("list", json!({ "details": true })).await;
    assert_eq!(all["total_count"], 1);
    assert_eq!(
        server.get("/api/v2/files/__sys__/version").await.body,
        "1.2\n"
    );
}
