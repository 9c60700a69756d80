//! A fake identity provider whose responses the test sets, with a driver connected to it.

use std::collections::HashMap;

use nexus_service_api::IdentityProvider;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// The clock's initial time, in seconds.
pub(super) const NOW: i64 = 1_800_000_000;
pub(super) const DISCOVERY: &str = "/.well-known/openid-configuration";

#[derive(Default)]
struct Script {
    /// The responses by URL path. For any other path, the provider closes the connection.
    answers: HashMap<&'static str, String>,
    asked: Vec<String>,
}

pub(super) struct Scripted {
    pub(super) issuer: String,
    pub(super) clock: Arc<HandClock>,
    pub(super) driver: OidcProvider,
    script: Arc<Mutex<Script>>,
}

impl Scripted {
    /// Starts a provider that publishes signing key 1.
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let script = Arc::<Mutex<Script>>::default();
        let served = Arc::clone(&script);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, Arc::clone(&served)));
            }
        });
        let clock = HandClock::at(Timestamp(NOW * SECOND));
        let driver = OidcProvider::new(config(&issuer), clock.clone()).unwrap();
        let provider = Self {
            issuer,
            clock,
            driver,
            script,
        };
        provider.call_itself(&provider.issuer);
        provider.publish(&[jwk(1)]);
        provider
    }

    pub(super) fn call_itself(&self, name: &str) {
        let at = |path| format!("{}/{path}", self.issuer);
        let document = json!({
            "issuer": name,
            "authorization_endpoint": at("auth"),
            "token_endpoint": at("token"),
            "userinfo_endpoint": at("me"),
            "jwks_uri": at("keys"),
        });
        self.answer(DISCOVERY, "200 OK", document);
    }

    pub(super) fn publish(&self, keys: &[Value]) {
        self.answer("/keys", "200 OK", json!({ "keys": keys }));
    }

    pub(super) fn answer(&self, path: &'static str, head: &str, body: impl std::fmt::Display) {
        let answer = format!("HTTP/1.1 {head}\r\nconnection: close\r\n\r\n{body}");
        self.script.lock().answers.insert(path, answer);
    }

    pub(super) fn go_away(&self) {
        self.script.lock().answers.clear();
    }

    pub(super) fn asked(&self, path: &str) -> usize {
        self.script
            .lock()
            .asked
            .iter()
            .filter(|one| *one == path)
            .count()
    }

    /// A good token but for the changes.
    pub(super) fn token(&self, key: u8, changes: &Value) -> String {
        let claims = json!({
            "iss": self.issuer, "sub": "ada", "aud": CLIENT_ID,
            "exp": NOW + 86_400, "nonce": attempt().nonce,
        });
        let header = json!({ "alg": "EdDSA", "kid": key.to_string() });
        let parts = [header, changed(claims, changes)];
        let message = parts.map(|part| encoded(part.to_string())).join(".");
        format!("{message}.{}", encoded(pair(key).sign(message.as_bytes())))
    }

    pub(super) async fn verify_key(&self, key: u8) -> Result<Vouched> {
        self.driver.verify(&self.token(key, &json!({}))).await
    }

    pub(super) async fn verify(&self, changes: Value) -> Result<Vouched> {
        self.driver.verify(&self.token(1, &changes)).await
    }

    pub(super) async fn redeem(&self, changes: Value) -> Result<Vouched> {
        let tokens = json!({ "id_token": self.token(1, &changes), "access_token": "opaque" });
        self.answer("/token", "200 OK", tokens);
        self.driver.redeem(&attempt(), "code").await
    }
}

async fn serve(stream: TcpStream, script: Arc<Mutex<Script>>) -> std::io::Result<u64> {
    let mut stream = BufReader::new(stream);
    let mut line = String::new();
    stream.read_line(&mut line).await?;
    let path = line.split(' ').nth(1).unwrap_or_default();
    script.lock().asked.push(path.to_owned());
    let answer = script.lock().answers.get(path).cloned().unwrap_or_default();
    stream.write_all(answer.as_bytes()).await?;
    stream.shutdown().await?;
    // Closing with something unread would reset the connection.
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
}

fn pair(key: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[key; 32]).unwrap()
}

pub(super) fn jwk(key: u8) -> Value {
    let x = encoded(pair(key).public_key());
    json!({ "kty": "OKP", "crv": "Ed25519", "kid": key.to_string(), "x": x })
}

/// A null takes the field away.
pub(super) fn changed(mut value: Value, changes: &Value) -> Value {
    let fields = value.as_object_mut().unwrap();
    fields.extend(changes.as_object().unwrap().clone());
    fields.retain(|_, field| !field.is_null());
    value
}
