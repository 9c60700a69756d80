use nexus_kernel::{Error, Kind, Outcome};
use nexus_service_api::Message;

use crate::config::{Address, Credentials};
use crate::connect;
use crate::testing::{MESSAGE_BYTES_MAX, PASSWORD, Server, Stored};

fn messages(ids: std::ops::Range<u32>) -> Vec<Message> {
    let message = |id: u32| Message {
        id: id.to_string(),
        body: format!("{{\"id\":{id}}}").into(),
    };
    ids.map(message).collect()
}

async fn ids(server: &Server) -> Vec<u32> {
    let stored = server.messages().await;
    stored.iter().map(|one| one.id.parse().unwrap()).collect()
}

#[track_caller]
fn assert_unavailable(error: &Error, says: &str) {
    assert_eq!(error.kind(), Kind::Unavailable);
    assert!(error.to_string().contains(says), "{error:?}");
    assert!(!format!("{error:?}").contains(PASSWORD), "{error:?}");
}

#[tokio::test]
async fn messages_are_stored_in_order_and_once() {
    let server = Server::start().await;
    let topic = connect(&server.url("events.files")).await.unwrap();
    topic.publish(messages(0..60)).await.unwrap();
    topic.publish(messages(40..100)).await.unwrap();
    assert_eq!(ids(&server).await, Vec::from_iter(0..100));
    let first = Stored {
        subject: "events.files".into(),
        id: "0".into(),
        content_type: "application/cloudevents+json".into(),
        body: br#"{"id":0}"#.into(),
    };
    assert_eq!(server.messages().await[0], first);
}

#[tokio::test]
async fn nothing_is_stored_behind_a_message_that_is_refused() {
    let server = Server::start().await;
    let topic = connect(&server.url("events.files")).await.unwrap();
    for (size, says) in [(MESSAGE_BYTES_MAX, "limits"), (2 << 20, "max_payload")] {
        let mut batch = messages(0..4);
        batch[2].body = vec![b' '; size].into();
        let error = topic.publish(batch).await.unwrap_err();
        assert_unavailable(&error, says);
        assert_eq!(error.outcome(), Outcome::Unknown);
        assert_eq!(ids(&server).await, [0, 1]);
    }
    topic.publish(messages(0..4)).await.unwrap();
    assert_eq!(ids(&server).await, [0, 1, 2, 3]);
}

#[tokio::test]
async fn a_topic_fails_while_the_server_is_down_and_works_when_it_is_back() {
    let mut server = Server::start().await;
    let url = server.url("events.files");
    let topic = connect(&url).await.unwrap();
    topic.publish(messages(0..2)).await.unwrap();
    server.stop();
    assert_unavailable(
        &topic.publish(messages(2..4)).await.unwrap_err(),
        "is running",
    );
    assert_unavailable(&connect(&url).await.err().unwrap(), "cannot connect");
    server.restart();
    topic.publish(messages(0..4)).await.unwrap();
    assert_eq!(ids(&server).await, [0, 1, 2, 3]);
}

#[tokio::test]
async fn a_server_that_never_answers_is_given_up() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("nats://{PASSWORD}@{}/a", listener.local_addr().unwrap());
    tokio::time::pause();
    assert_unavailable(&connect(&url).await.err().unwrap(), "is running");
}

#[tokio::test]
async fn a_subject_without_a_stream_says_how_to_make_one() {
    let server = Server::start().await;
    let error = connect(&server.url("other")).await.err().unwrap();
    assert_unavailable(&error, "nats stream add");
    let topic = connect(&server.url("events.files")).await.unwrap();
    let context = server.context().await;
    context.delete_stream("EVENTS").await.unwrap();
    let error = topic.publish(messages(0..1)).await.unwrap_err();
    assert_unavailable(&error, "nats stream add");
}

#[tokio::test]
async fn wrong_credentials_and_missing_tls_are_named() {
    let server = Server::start().await;
    let url = server.url("events.files");
    for (url, says) in [
        (url.replace('@', "x@"), "credentials"),
        (url.replace("nats:", "tls:"), "TLS"),
    ] {
        assert_unavailable(&connect(&url).await.err().unwrap(), says);
    }
}

#[tokio::test]
async fn an_id_cannot_add_a_header() {
    let server = Server::start().await;
    let topic = connect(&server.url("events.files")).await.unwrap();
    let mut batch = messages(0..2);
    batch[1].id = "1\r\nNats-Rollup: all".into();
    let error = topic.publish(batch).await.unwrap_err();
    assert_eq!(error.kind(), Kind::InvalidArgument);
    assert!(ids(&server).await.is_empty());
}

#[test]
fn an_address_is_taken_apart() {
    let address = Address::parse("tls://a%2Fb@[::1]/x.y").unwrap();
    assert_eq!(address.server, "tls://[::1]:4222");
    assert_eq!(address.subject.as_str(), "x.y");
    assert!(matches!(address.credentials, Credentials::Token(token) if token == "a/b"));
}

#[test]
fn a_wrong_address_is_refused_without_its_password() {
    let wrong = "secret http://u:secret@h/a nats://u:secret@h nats://u:secret@h/ nats:///a \
        nats://u:1/secret@h/a nats://u:secret@h:x/a nats://h/a?secret nats://h/a.* nats://h/a.> \
        nats://h/a..b nats://h/a%20b nats://h/a%0D%0Ab nats://h/$JS.API.INFO";
    for url in wrong.split_whitespace() {
        let error = Address::parse(url).err().expect(url);
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert!(!format!("{error:?}").contains("secret"));
    }
}
