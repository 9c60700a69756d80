//! Tests resumable uploads, which use the tus 1.0 protocol.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{Request, StatusCode};
use nexus_service_api::{PrincipalKind, Rights};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::{Answer, Server};

const MIB: usize = 1 << 20;

/// A tus client with an API key.
struct Tus<'a> {
    server: &'a Server,
    url: String,
    key: String,
}

impl<'a> Tus<'a> {
    fn new(server: &'a Server) -> Self {
        // Uploads cannot be forwarded, so a test that is run again below a mount sends them to its node.
        let (url, key) = match server.mounted.as_ref().map(|below| &below.host.node) {
            Some(node) => (node.url().to_owned(), node.key().to_owned()),
            None => (server.url.clone(), server.admin.clone()),
        };
        Self { server, url, key }
    }

    /// Returns the pair of `Upload-Metadata` that names a path.
    fn path(&self, path: &str) -> String {
        format!(
            "path {}",
            STANDARD.encode([&self.server.mount_point, path].concat())
        )
    }

    fn request(&self, method: &str, address: &str) -> http::request::Builder {
        Request::builder()
            .method(method)
            .uri(format!("{}{address}", self.url))
            .header("authorization", format!("Bearer {}", self.key))
            .header("tus-resumable", "1.0.0")
    }

    async fn begin(&self, size: usize, metadata: &[(&str, &str)]) -> Answer {
        let pairs = metadata.iter();
        let pairs = pairs.map(|(name, value)| match *name {
            "path" => self.path(value),
            _ => format!("{name} {}", STANDARD.encode(value)),
        });
        let begin = self
            .request("POST", "/api/v2/uploads")
            .header("upload-length", size)
            .header("upload-metadata", pairs.collect::<Vec<_>>().join(","));
        self.server.send(begin, "").await
    }

    /// Starts an upload to `path`, and returns the upload's URL.
    async fn begun(&self, size: usize, path: &str) -> String {
        let begun = self.begin(size, &[("path", path)]).await;
        assert_eq!(begun.status, StatusCode::CREATED, "{begun:?}");
        begun.header("location").to_owned()
    }

    async fn add(&self, upload: &str, offset: usize, content: &[u8]) -> Answer {
        let add = self
            .request("PATCH", upload)
            .header("content-type", "application/offset+octet-stream")
            .header("upload-offset", offset);
        self.server.send(add, content.to_vec()).await
    }

    async fn add_with(
        &self,
        upload: &str,
        offset: usize,
        content: &[u8],
        (name, value): (&str, &str),
    ) -> Answer {
        let add = self
            .request("PATCH", upload)
            .header("content-type", "application/offset+octet-stream")
            .header("upload-offset", offset)
            .header(name, value);
        self.server.send(add, content.to_vec()).await
    }

    async fn head(&self, upload: &str) -> Answer {
        self.server.send(self.request("HEAD", upload), "").await
    }

    async fn offset(&self, upload: &str) -> usize {
        let head = self.head(upload).await;
        assert_eq!(head.status, StatusCode::OK);
        head.header("upload-offset").parse().unwrap()
    }

    /// A connection on which content is announced, and asked for by the node.
    async fn announce(&self, upload: &str, offset: usize, length: usize) -> TcpStream {
        let address = self.url.strip_prefix("http://").unwrap();
        let mut connection = TcpStream::connect(address).await.unwrap();
        let head = format!(
            "PATCH {upload} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {}\r\n\
             tus-resumable: 1.0.0\r\ncontent-type: application/offset+octet-stream\r\n\
             upload-offset: {offset}\r\ncontent-length: {length}\r\nexpect: 100-continue\r\n\r\n",
            self.key
        );
        connection.write_all(head.as_bytes()).await.unwrap();
        let mut answer = [0; 25];
        connection.read_exact(&mut answer).await.unwrap();
        assert_eq!(&answer, b"HTTP/1.1 100 Continue\r\n\r\n");
        connection
    }
}

/// `Upload-Checksum` for a body.
fn checksum(body: &[u8]) -> String {
    format!("sha256 {}", STANDARD.encode(Sha256::digest(body)))
}

fn content(length: usize) -> Vec<u8> {
    let numbers = (0_u32..).map(|i| (i.wrapping_mul(2_654_435_761) >> 24) as u8);
    numbers.take(length).collect()
}

/// An upload changes nothing until its last byte has come, and then writes the file as a PUT does.
#[tokio::test]
async fn an_upload_is_a_file_with_its_last_byte() {
    let server = Server::start().await;
    let (tus, content) = (Tus::new(&server), content(9 * MIB + 7));
    let upload = tus.begun(content.len(), "/big").await;
    let mut written = None;
    for (number, part) in content.chunks(3 * MIB).enumerate() {
        assert_eq!(
            server.get("/api/v2/files/big").await.status,
            StatusCode::NOT_FOUND
        );
        let offset = number * 3 * MIB;
        assert_eq!(tus.offset(&upload).await, offset);
        let added = tus.add(&upload, offset, part).await;
        assert_eq!(added.status, StatusCode::NO_CONTENT, "{added:?}");
        assert_eq!(
            added.header("upload-offset"),
            (offset + part.len()).to_string()
        );
        written = Some(added);
    }
    let written = written.unwrap();
    let read = server.get("/api/v2/files/big").await;
    assert!(read.body == content);
    let put = server.put("/same", content).await;
    assert_eq!(written.header("etag"), put.header("etag"));
    for header in ["etag", "x-nexus-revision", "x-nexus-version"] {
        assert!(!written.header(header).is_empty(), "{header}");
        assert_eq!(written.header(header), read.header(header));
    }
    let head = tus.head(&upload).await;
    assert_eq!(head.header("upload-offset"), head.header("upload-length"));
}

/// What had come before a connection was cut need not be sent again.
#[tokio::test]
async fn an_upload_goes_on_where_it_was_cut() {
    let server = Server::start().await;
    let (tus, content) = (Tus::new(&server), content(9 * MIB));
    let upload = tus.begun(content.len(), "/big").await;
    let cut = 5 * MIB + 3;
    let mut connection = tus.announce(&upload, 0, content.len()).await;
    connection.write_all(&content[..cut]).await.unwrap();
    connection.shutdown().await.unwrap();
    // When the node has closed it, too, it has read all that came.
    let _ = connection.read_to_end(&mut Vec::new()).await;
    assert_eq!(tus.offset(&upload).await, cut);
    let added = tus.add(&upload, cut, &content[cut..]).await;
    assert_eq!(added.status, StatusCode::NO_CONTENT, "{added:?}");
    assert!(server.get("/api/v2/files/big").await.body == content);
}

/// Who comes back is not kept waiting by the connection that it lost, though the node knows nothing
/// of the loss.
#[tokio::test]
async fn a_lost_connection_keeps_nobody_from_going_on() {
    let server = Server::start().await;
    let tus = Tus::new(&server);
    let upload = tus.begun(10, "/a").await;
    let mut lost = tus.announce(&upload, 0, 10).await;
    lost.write_all(b"01234").await.unwrap();
    let offset = tus.offset(&upload).await;
    assert!(offset == 0 || offset == 5, "{offset}");
    let added = tus.add(&upload, offset, &b"0123456789"[offset..]).await;
    assert_eq!(added.status, StatusCode::NO_CONTENT, "{added:?}");
    assert_eq!(server.get("/api/v2/files/a").await.body, "0123456789");
    let mut answer = String::new();
    lost.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 409 "), "{answer}");
}

/// Two that send the same at once mix nothing up, and write one version.
#[tokio::test]
async fn two_at_once_write_one_file() {
    let server = Server::start().await;
    let (tus, content) = (Tus::new(&server), content(6 * MIB));
    let upload = tus.begun(content.len(), "/a").await;
    tokio::join!(tus.add(&upload, 0, &content), tus.add(&upload, 0, &content));
    let offset = tus.offset(&upload).await;
    if offset < content.len() {
        let rest = tus.add(&upload, offset, &content[offset..]).await;
        assert_eq!(rest.status, StatusCode::NO_CONTENT, "{rest:?}");
    }
    let read = server.get("/api/v2/files/a").await;
    assert!(read.body == content);
    assert_eq!(read.header("x-nexus-version"), "1");
}

/// Content that does not follow is refused and changes nothing; so is the end if it comes twice.
#[tokio::test]
async fn only_what_follows_is_taken() {
    let server = Server::start().await;
    let tus = Tus::new(&server);
    let upload = tus.begun(10, "/a").await;
    tus.add(&upload, 0, b"01234").await;
    for offset in [0, 4, 6, 10] {
        let wrong = tus.add(&upload, offset, b"x").await;
        assert_eq!(wrong.status, StatusCode::CONFLICT, "{offset}");
        assert_eq!(wrong.header("upload-offset"), "5");
    }
    let too_much = tus.add(&upload, 5, b"56789x").await;
    assert_eq!(too_much.status, StatusCode::BAD_REQUEST);
    assert_eq!(tus.offset(&upload).await, 5);
    let last = tus.add(&upload, 5, b"56789").await;
    assert_eq!(last.status, StatusCode::NO_CONTENT);
    let again = tus.add(&upload, 5, b"56789").await;
    assert_eq!(again.status, StatusCode::CONFLICT);
    assert_eq!(again.header("upload-offset"), "10");
    let read = server.get("/api/v2/files/a").await;
    assert_eq!(
        (&read.body[..], read.header("x-nexus-version")),
        (&b"0123456789"[..], "1")
    );
}

/// An upload replaces only the content that it names, also where that changes on the way.
#[tokio::test]
async fn a_stale_etag_refuses_an_upload() {
    let server = Server::start().await;
    let tus = Tus::new(&server);
    let etag = server.put("/a", "one").await.header("etag").to_owned();
    let replace = [("path", "/a"), ("if-match", etag.as_str())];
    let upload = tus.begin(6, &replace).await;
    let upload = upload.header("location");
    assert_eq!(
        tus.add(upload, 0, b"upl").await.status,
        StatusCode::NO_CONTENT
    );
    server.put("/a", "two").await;
    let refused = tus.add(upload, 3, b"oad").await;
    assert_eq!(refused.status, StatusCode::PRECONDITION_FAILED);
    assert_eq!(refused.header("tus-resumable"), "1.0.0");
    assert_eq!(
        tus.begin(6, &replace).await.status,
        StatusCode::PRECONDITION_FAILED
    );
    let create = [("path", "/a"), ("if-none-match", "*")];
    assert_eq!(
        tus.begin(6, &create).await.status,
        StatusCode::PRECONDITION_FAILED
    );
    assert_eq!(server.get("/api/v2/files/a").await.body, "two");
}

/// An upload writes nothing that its key may not write, and no other key reaches it.
#[tokio::test]
async fn an_upload_belongs_to_its_key() {
    let server = Server::start().await;
    server.put("/mine/a?parents=true", "x").await;
    let (user, write) = (PrincipalKind::User, Rights::ReadWrite);
    let mut tus = Tus::new(&server);
    tus.key = server.key_within(Some("/mine"), user, "ada", write).await;
    assert_eq!(
        tus.begin(3, &[("path", "/a")]).await.status,
        StatusCode::FORBIDDEN
    );
    let upload = tus.begun(3, "/mine/b").await;
    let key = server.key(user, "bob", write).await;
    let other = Tus {
        key,
        ..Tus::new(&server)
    };
    assert_eq!(other.head(&upload).await.status, StatusCode::NOT_FOUND);
    assert_eq!(
        other.add(&upload, 0, b"bob").await.status,
        StatusCode::NOT_FOUND
    );
    let end = other.request("DELETE", &upload);
    let list = |who: &Tus<'_>, query: &str| {
        server.send(who.request("GET", &format!("/api/v2/uploads{query}")), "")
    };
    assert_eq!(list(&tus, "").await.json()["uploads"][0]["path"], "/mine/b");
    assert_eq!(list(&other, "").await.body, r#"{"uploads":[]}"#);
    assert_eq!(
        list(&other, "?all=true").await.status,
        StatusCode::FORBIDDEN
    );
    let cancel = other.request("POST", &format!("{upload}/cancel"));
    assert_eq!(server.send(cancel, "").await.status, StatusCode::NOT_FOUND);
    assert_eq!(server.send(end, "").await.status, StatusCode::NOT_FOUND);
    assert_eq!(
        tus.add(&upload, 0, b"ada").await.status,
        StatusCode::NO_CONTENT
    );
    assert_eq!(server.get("/api/v2/files/mine/b").await.body, "ada");
    let log = server.get("/api/v2/log?actor=user:ada").await.json();
    assert_eq!(log["records"][0]["changes"][0]["path"], "/mine/b", "{log}");
}

/// A client finds out which version and extensions are spoken, and no other version is served.
#[tokio::test]
async fn the_version_of_the_protocol_is_agreed_on() {
    let server = Server::start().await;
    let options = server.request("OPTIONS", "/api/v2/uploads");
    let options = server.send(options, "").await;
    assert_eq!(options.status, StatusCode::NO_CONTENT);
    assert_eq!(options.header("tus-version"), "1.0.0");
    assert!(options.header("tus-extension").contains("creation"));
    let without = server.request("POST", "/api/v2/uploads");
    let without = server.send(without.header("upload-length", 1), "").await;
    assert_eq!(without.status, StatusCode::PRECONDITION_FAILED);
    assert_eq!(without.header("tus-version"), "1.0.0");
}

/// What is malformed is refused with what to do about it.
#[tokio::test]
async fn a_malformed_upload_is_refused() {
    let server = Server::start().await;
    let tus = Tus::new(&server);
    let begin = |length: &str, metadata: &str| {
        tus.request("POST", "/api/v2/uploads")
            .header("upload-length", length)
            .header("upload-metadata", metadata)
    };
    for (length, metadata, status) in [
        ("1", "", 400),
        ("1", "path !", 400),
        ("1", "path L2E=,parents bm8=", 400),
        ("-1", "path L2E=", 400),
        ("68719476737", "path L2E=", 413),
        ("1", "path L25vbmUvYQ==", 404),
        ("1", "path L25vbmUvYQ==,parents,filename !", 201),
    ] {
        let answer = server.send(begin(length, metadata), "").await;
        assert_eq!(
            answer.status.as_u16(),
            status,
            "{length} {metadata}: {answer:?}"
        );
    }
    let upload = tus.begun(1, "/a").await;
    let untyped = tus.request("PATCH", &upload).header("upload-offset", 0);
    assert_eq!(
        server.send(untyped, "x").await.status,
        StatusCode::UNSUPPORTED_MEDIA_TYPE
    );
    assert_eq!(
        tus.head("/api/v2/uploads/x").await.status,
        StatusCode::NOT_FOUND
    );
}

/// A small file needs one request, an empty one no content.
#[tokio::test]
async fn an_upload_may_begin_with_its_content() {
    let server = Server::start().await;
    let tus = Tus::new(&server);
    let begin = tus
        .request("POST", "/api/v2/uploads")
        .header("content-type", "application/offset+octet-stream")
        .header("upload-length", 5)
        .header("upload-metadata", tus.path("/a"));
    let begun = server.send(begin, "hello").await;
    assert_eq!(begun.status, StatusCode::CREATED, "{begun:?}");
    assert_eq!(begun.header("upload-offset"), "5");
    let read = server.get("/api/v2/files/a").await;
    assert_eq!(
        (&read.body[..], read.header("etag")),
        (&b"hello"[..], begun.header("etag"))
    );
    tus.begun(0, "/empty").await;
    assert_eq!(
        server.get("/api/v2/files/empty").await.status,
        StatusCode::OK
    );
}

/// An upload that is ended is gone; a client that can only POST ends it, too.
#[tokio::test]
async fn an_upload_can_be_ended() {
    let server = Server::start().await;
    let tus = Tus::new(&server);
    let ways = [("DELETE", ""), ("POST", "DELETE")];
    for (method, instead) in ways {
        let upload = tus.begun(5, "/a").await;
        tus.add(&upload, 0, b"he").await;
        let end = tus.request(method, &upload);
        let end = end.header("x-http-method-override", instead);
        assert_eq!(server.send(end, "").await.status, StatusCode::NO_CONTENT);
        assert_eq!(tus.head(&upload).await.status, StatusCode::NOT_FOUND);
    }
}

/// One key has only so many uploads under way, and those that are complete do not count.
#[tokio::test]
async fn uploads_of_one_key_are_bounded() {
    let server = Server::start().await;
    let tus = Tus::new(&server);
    let first = tus.begun(1, "/a").await;
    for _ in 1..nexus_fs::UPLOADS_MAX {
        tus.begun(1, "/a").await;
    }
    let more = tus.begin(1, &[("path", "/a")]).await;
    assert_eq!(more.status, StatusCode::PAYLOAD_TOO_LARGE);
    tus.add(&first, 0, b"x").await;
    tus.begun(1, "/a").await;
    let key = server
        .key(PrincipalKind::User, "ada", Rights::ReadWrite)
        .await;
    let other = Tus {
        key,
        ..Tus::new(&server)
    };
    for _ in 0..4 {
        other.begun(64 << 30, "/b").await;
    }
    let more = other.begin(1, &[("path", "/b")]).await;
    assert_eq!(more.status, StatusCode::PAYLOAD_TOO_LARGE);
}

/// A body that does not match its checksum leaves no trace, whether it is the last one or not, and
/// also if it fills whole parts.
#[tokio::test]
async fn a_body_with_a_wrong_checksum_is_discarded() {
    let server = Server::start().await;
    let (tus, content) = (Tus::new(&server), content(9 * MIB));
    let upload = tus.begun(content.len(), "/big").await;
    for range in [0..7, 7..8 * MIB, 8 * MIB..9 * MIB] {
        let (offset, body) = (range.start, &content[range.clone()]);
        let sum = checksum(body);
        let header = ("upload-checksum", sum.as_str());
        let damaged = vec![b'x'; body.len()];
        let refused = tus.add_with(&upload, offset, &damaged, header).await;
        assert_eq!(refused.status.as_u16(), 460, "{refused:?}");
        assert_eq!(refused.header("tus-resumable"), "1.0.0");
        assert_eq!(tus.offset(&upload).await, offset);
        let file = server.get("/api/v2/files/big").await;
        assert_eq!(file.status, StatusCode::NOT_FOUND);
        let added = tus.add_with(&upload, offset, body, header).await;
        assert_eq!(added.status, StatusCode::NO_CONTENT, "{added:?}");
        assert_eq!(tus.offset(&upload).await, range.end);
    }
    assert!(server.get("/api/v2/files/big").await.body == content);
}

#[tokio::test]
async fn a_body_with_a_checksum_that_is_cut_off_is_discarded() {
    let server = Server::start().await;
    let tus = Tus::new(&server);
    let upload = tus.begun(10, "/a").await;
    let head = format!(
        "PATCH {upload} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {}\r\ntus-resumable: 1.0.0\r\n\
         content-type: application/offset+octet-stream\r\nupload-offset: 0\r\n\
         upload-checksum: {}\r\ncontent-length: 10\r\n\r\n01234",
        tus.key,
        checksum(b"0123456789")
    );
    let address = tus.url.strip_prefix("http://").unwrap();
    let mut connection = TcpStream::connect(address).await.unwrap();
    connection.write_all(head.as_bytes()).await.unwrap();
    connection.shutdown().await.unwrap();
    let _ = connection.read_to_end(&mut Vec::new()).await;
    assert_eq!(tus.offset(&upload).await, 0);
}

#[tokio::test]
async fn the_checksum_extension_is_announced_with_the_algorithm_that_tus_requires() {
    let server = Server::start().await;
    let tus = Tus::new(&server);
    let options = server
        .send(tus.request("OPTIONS", "/api/v2/uploads"), "")
        .await;
    assert!(options.header("tus-extension").contains("checksum"));
    assert!(options.header("tus-checksum-algorithm").contains("sha1"));
    for (body, status) in [("hello w0rld", 460), ("hello world", 201)] {
        let create = tus
            .request("POST", "/api/v2/uploads")
            .header("upload-length", 11)
            .header("upload-metadata", tus.path("/a"))
            .header("content-type", "application/offset+octet-stream")
            .header("upload-checksum", "sha1 Kq5sNclPz7QV2+lfQIuc6R7oRu0=");
        assert_eq!(server.send(create, body).await.status.as_u16(), status);
    }
    assert_eq!(server.get("/api/v2/files/a").await.body, "hello world");
}

#[tokio::test]
async fn a_header_that_an_upload_would_not_honour_is_refused_by_name() {
    let server = Server::start().await;
    let tus = Tus::new(&server);
    let upload = tus.begun(2, "/a").await;
    for header in [
        ("upload-checksum", "crc32 AAAAAA=="),
        ("upload-checksum", "sha1 AAAA"),
        ("upload-checksum", "sha1"),
        ("upload-concat", "partial"),
        ("upload-defer-length", "1"),
        ("upload-length", "3"),
        ("upload-metadata", "path L2I="),
        ("if-match", "*"),
        ("if-none-match", "*"),
        ("x-http-method-override", "DELETE"),
        ("content-encoding", "gzip"),
    ] {
        let refused = tus.add_with(&upload, 0, b"ab", header).await;
        assert_eq!(refused.status, StatusCode::BAD_REQUEST, "{header:?}");
        assert_eq!(refused.json()["error"]["context"]["header"], header.0);
        assert_eq!(refused.header("tus-resumable"), "1.0.0");
    }
    assert_eq!(tus.offset(&upload).await, 0);
    let twice = tus.begin(1, &[("path", "/a"), ("path", "/b")]).await;
    assert_eq!(twice.status, StatusCode::BAD_REQUEST);
    let untyped = tus
        .request("POST", "/api/v2/uploads")
        .header("upload-length", 2)
        .header("upload-metadata", "path L2I=");
    let refused = server.send(untyped, "ab").await;
    assert_eq!(refused.status, StatusCode::UNSUPPORTED_MEDIA_TYPE);
}

/// A client that sends its whole body before it reads, as Python's does, learns why it was refused.
#[tokio::test]
async fn a_refusal_reaches_a_client_that_is_still_sending() {
    let server = Server::start().await;
    let tus = Tus::new(&server);
    let body = vec![0; 16 * MIB];
    let upload = tus.begun(2 * body.len(), "/a").await;
    for (line, key, status) in [
        (format!("PATCH {upload}"), &tus.key[..], "409"),
        ("PUT /api/v2/files/b".to_owned(), "wrong", "401"),
    ] {
        let head = format!(
            "{line} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {key}\r\ntus-resumable: 1.0.0\r\n\
             content-type: application/offset+octet-stream\r\nupload-offset: 1\r\n\
             content-length: {}\r\n\r\n",
            body.len()
        );
        let address = tus.url.strip_prefix("http://").unwrap();
        let mut connection = TcpStream::connect(address).await.unwrap();
        connection.write_all(head.as_bytes()).await.unwrap();
        connection.write_all(&body).await.unwrap();
        let mut answer = [0; 12];
        connection.read_exact(&mut answer).await.unwrap();
        assert_eq!(answer, format!("HTTP/1.1 {status}").as_bytes());
    }
}
