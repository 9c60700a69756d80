//! No route stores an entry that would hide `/__sys__`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use nexus_proto::v1::inodes_client::InodesClient;
use nexus_proto::v1::{FileKind, LinkNameRequest, MakeRequest, RenameNameRequest};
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
