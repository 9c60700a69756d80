//! The cases that need more than a sequence of HTTP requests.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use nexus_client::{At, Durability, Finish, Inodes, Kind, Piece};
use nexus_tests::{Home, Node, Polling, WAIT_MAX};
use rustix::process::{Resource, getrlimit, setrlimit};

pub(super) fn run(call: &str, node: &Node<'_>, directory: &str) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let file = format!("{directory}/f");
    match call {
        "growing_file" => runtime.block_on(growing_file(node, &file)),
        "many_buffers" => runtime.block_on(many_buffers(node, &file)),
        "aging_buffer" => runtime.block_on(aging_buffer(node, &file)),
        "large_write" => runtime.block_on(large_write(node, &file)),
        "announced_file" => announced_file(node),
        "large_read" => large_read(node),
        "connections" => connections(node),
        "streams" => streams(node),
        "silence" => silence(node),
        "peer_results" => peer_results(node),
        _ => panic!("there is no function {call}"),
    }
}

pub(super) fn connect(node: &Node<'_>) -> TcpStream {
    let stream = TcpStream::connect(node.address()).unwrap();
    stream.set_read_timeout(Some(2 * WAIT_MAX)).unwrap();
    stream.set_write_timeout(Some(WAIT_MAX)).unwrap();
    stream
}

pub(super) fn allow_many_sockets() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).unwrap();
}

fn announced_file(node: &Node<'_>) {
    let request = node.http().request("PUT", "/api/v2/files/huge");
    let said = request.announce((64 << 30) + 1).text();
    assert!(
        said.contains("limit_exceeded") && said.contains("64 GiB"),
        "{said}"
    );
}

fn stat(node: &Node<'_>, path: &str, field: &str) -> u64 {
    let stat = node.http().get(&format!("/api/v2/stat?path={path}"));
    stat.ok().json()[field].as_u64().unwrap()
}

/// Opens a new file and appends `mebibytes` to it, without flushing.
async fn append(node: &Node<'_>, path: &str, mebibytes: u8) -> (Inodes, u64) {
    node.http().write(path, "").ok();
    let inodes = node.client().await.inodes(Durability::Sync);
    let opened = inodes.open(stat(node, path, "ino"), true, 0).await;
    let handle = opened.unwrap().handle.unwrap();
    for sequence in 1..=mebibytes {
        let pieces = vec![Piece::Append(vec![sequence; 1 << 20].into())];
        inodes
            .write(handle, sequence.into(), pieces, Finish::Nothing)
            .await
            .unwrap();
    }
    (inodes, handle)
}

/// The case lets all buffers take 25 MiB. If this one grew that far, it would become a version.
async fn growing_file(node: &Node<'_>, path: &str) {
    let (inodes, _) = append(node, path, 60).await;
    assert_eq!(stat(node, path, "size"), 0);
    let open = inodes
        .attributes(stat(node, path, "ino"), &At::latest())
        .await;
    assert_eq!(open.unwrap().size, 60 << 20);
}

async fn many_buffers(node: &Node<'_>, path: &str) {
    let stored = |files| (0..files).any(|it| stat(node, &format!("{path}{it}"), "size") > 0);
    let mut open = Vec::new();
    for file in 0..13 {
        assert!(!stored(file));
        open.push(append(node, &format!("{path}{file}"), 5).await);
    }
    assert!(stored(13));
}

async fn aging_buffer(node: &Node<'_>, path: &str) {
    let (begun, _open) = (Instant::now(), append(node, path, 1).await);
    Polling::by_process().until("the buffer is stored", || stat(node, path, "size") > 0);
    assert_took(begun, 30);
}

/// The node checks its deadlines periodically, so it may act somewhat late.
#[track_caller]
fn assert_took(begun: Instant, seconds: u64) {
    let took = begun.elapsed();
    assert!(
        (seconds..seconds + 20).contains(&took.as_secs()),
        "{took:?}"
    );
}

async fn large_write(node: &Node<'_>, path: &str) {
    let (inodes, handle) = append(node, path, 0).await;
    for (count, bytes, limit) in [(1_025, 1, "1024"), (1, (4 << 20) + 1, "4194304")] {
        let pieces = vec![Piece::Append(vec![0; bytes].into()); count];
        let error = inodes
            .write(handle, 1, pieces, Finish::Nothing)
            .await
            .unwrap_err();
        assert!(
            error.kind() == Kind::LimitExceeded && format!("{error:?}").contains(limit),
            "{error:?}"
        );
    }
}

/// The Rust client shortens a long read, so the requests are encoded here.
fn large_read(node: &Node<'_>) {
    for (method, length_field) in [("Read", 3), ("ReadPast", 4)] {
        let mut frame = vec![0; 5];
        prost::encoding::uint64::encode(1, &1, &mut frame);
        prost::encoding::uint32::encode(length_field, &((2 << 20) + 1), &mut frame);
        frame[4] = u8::try_from(frame.len() - 5).unwrap();
        let call = node
            .http()
            .request("POST", &format!("/nexus.v1.Inodes/{method}"));
        let answer = call
            .header("content-type", "application/grpc")
            .body(frame)
            .send();
        assert!(
            answer.header("grpc-status") == "8"
                && answer.header("grpc-message").contains("2%20MiB"),
            "{answer:?}"
        );
    }
}

fn connections(node: &Node<'_>) {
    allow_many_sockets();
    let ask = || {
        let mut stream = connect(node);
        stream
            .write_all(b"GET /health HTTP/1.1\r\nhost: localhost\r\n\r\n")
            .unwrap();
        stream
    };
    let answered = |stream: &TcpStream| stream.peek(&mut [0]).is_ok_and(|bytes| bytes == 1);
    let mut served = Vec::from_iter(
        std::iter::repeat_with(ask)
            .take(10_000)
            .take_while(answered),
    );
    assert_eq!(served.len(), 10_000);
    let waiting = ask();
    waiting
        .set_read_timeout(Some(Duration::from_secs(1)))
        .unwrap();
    assert!(!answered(&waiting));
    served.pop();
    waiting.set_read_timeout(Some(WAIT_MAX)).unwrap();
    assert!(answered(&waiting));
}

/// HTTP/2 clients obey the limit that the node announces, so the frames are written here.
fn streams(node: &Node<'_>) {
    const HEADERS: u8 = 1;
    const RST_STREAM: u8 = 3;
    const SETTINGS: u8 = 4;
    const END_HEADERS: u8 = 4;
    const REFUSED_STREAM: u32 = 7;
    let (mut fields, key) = (Vec::new(), format!("Bearer {}", node.key()));
    for (name, value) in [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", "/api/v2/mkdir"),
        ("content-length", "9"),
        ("authorization", &key),
    ] {
        fields.push(0);
        for text in [name, value] {
            fields.push(u8::try_from(text.len()).unwrap());
            fields.extend(text.bytes());
        }
    }
    let mut frames = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    frames.extend([0, 0, 0, SETTINGS, 0, 0, 0, 0, 0]);
    // A client numbers its streams 1, 3, 5 and so on.
    for id in (1..=2_001_u32).step_by(2) {
        frames.extend([
            0,
            0,
            u8::try_from(fields.len()).unwrap(),
            HEADERS,
            END_HEADERS,
        ]);
        frames.extend(id.to_be_bytes().iter().chain(&fields));
    }
    let (mut stream, mut head, mut payload) = (connect(node), [0; 9], Vec::new());
    stream.write_all(&frames).unwrap();
    while head[3] != RST_STREAM {
        stream.read_exact(&mut head).unwrap();
        payload.resize(u16::from_be_bytes([head[1], head[2]]).into(), 0);
        stream.read_exact(&mut payload).unwrap();
    }
    assert_eq!(head[5..], 2_001_u32.to_be_bytes());
    assert_eq!(payload, REFUSED_STREAM.to_be_bytes());
}

fn silence(node: &Node<'_>) {
    let begun = Instant::now();
    let head = format!(
        "HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {}\r\n",
        node.key()
    );
    let upgrade = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
                   sec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==";
    let [mut socket, mut upload, mut mute] = [(); 3].map(|()| connect(node));
    write!(socket, "GET /api/v2/events/ws {head}{upgrade}\r\n\r\n").unwrap();
    write!(
        upload,
        "PUT /api/v2/files/a {head}content-length: 2\r\n\r\na"
    )
    .unwrap();
    socket.read_to_end(&mut Vec::new()).unwrap();
    assert_took(begun, 30);
    let status = BufReader::new(upload).lines().next().unwrap().unwrap();
    assert_eq!(status, "HTTP/1.1 400 Bad Request");
    assert_took(begun, 60);
    mute.read_to_end(&mut Vec::new()).unwrap();
    assert_took(begun, 60);
}

fn peer_results(node: &Node<'_>) {
    let home = Home::new();
    let peer = home.start();
    crate::federation::share_and_join(&peer.cli(), "/shared", &node.cli(), "/peer");
    peer.http().write("/shared/f", "a\n".repeat(1_000_001)).ok();
    let grep = node
        .http()
        .request("GET", "/api/v2/grep?path=/peer&pattern=a");
    let last = grep.open().lines().last().unwrap().unwrap();
    assert!(
        last.contains("limit_exceeded") && last.contains("a million"),
        "{last}"
    );
}
