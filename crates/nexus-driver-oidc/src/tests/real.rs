//! Tests the driver against a real identity provider, the npm package `oidc-provider`.

use nexus_service_api::IdentityProvider;
use nexus_testkit::oidc_server::{OidcServer, PUBLIC_CLIENTS};
use serde_json::{Value, json};
use url::Url;

use super::*;
use crate::keys::{Keys, Token};

async fn code(server: &OidcServer, driver: &OidcProvider, login: &str) -> String {
    let address = driver.sign_in_address(&attempt()).await.unwrap();
    assert!(!address.contains(&attempt().verifier));
    let back = Url::parse(&server.sign_in(&address, login)).unwrap();
    let said = |name| back.query_pairs().find(|pair| pair.0 == name).unwrap().1;
    assert_eq!(said("state"), attempt().state);
    said("code").into_owned()
}

async fn sign_in(server: &OidcServer, driver: &OidcProvider, login: &str) -> Result<Vouched> {
    let code = code(server, driver, login).await;
    driver.redeem(&attempt(), &code).await
}

// These cases share one test because the provider takes seconds to start.
#[tokio::test]
async fn codes_and_tokens_of_a_real_provider_are_checked() {
    let server = OidcServer::start_taking("client_secret_basic");
    Box::pin(people_are_known_by_code_and_by_token_and_only_verified_addresses_are_told(&server))
        .await;
    Box::pin(public_clients_sign_in_with_every_algorithm(&server)).await;
    Box::pin(a_code_is_good_once_for_its_own_attempt_and_client(&server)).await;
    Box::pin(a_token_is_good_for_its_audience_and_its_time(&server)).await;
    Box::pin(a_changed_token_is_refused(&server)).await;
    Box::pin(a_modulus_with_a_byte_for_its_sign_is_the_same_key(&server)).await;
    Box::pin(tokens_are_verified_when_the_provider_has_ended(server)).await;
}

#[tokio::test]
async fn the_secret_is_posted_to_a_provider_that_asks_for_that() {
    let server = OidcServer::start_taking("client_secret_post");
    Box::pin(people_are_known_by_code_and_by_token_and_only_verified_addresses_are_told(&server))
        .await;
}

async fn people_are_known_by_code_and_by_token_and_only_verified_addresses_are_told(
    server: &OidcServer,
) {
    let driver = driver(config(&server.issuer()));
    for (login, email) in [("ada", Some("ada@example.org")), ("unverified", None)] {
        let by_code = sign_in(server, &driver, login).await.unwrap();
        let by_token = driver.verify(&server.token(login)).await.unwrap();
        for vouched in [by_code, by_token] {
            assert_eq!(vouched.issuer, server.issuer());
            assert_eq!(vouched.subject, login);
            assert_eq!(vouched.email.as_deref(), email);
        }
    }
}

async fn public_clients_sign_in_with_every_algorithm(server: &OidcServer) {
    for client in PUBLIC_CLIENTS {
        let driver = driver(OidcConfig::new(server.issuer(), client, REDIRECT_URI));
        sign_in(server, &driver, "ada").await.expect(client);
    }
}

async fn a_code_is_good_once_for_its_own_attempt_and_client(server: &OidcServer) {
    let mut wrong_secret = config(&server.issuer());
    wrong_secret.client_secret = Some(CLIENT_SECRET.repeat(2));
    unavailable(
        sign_in(server, &driver(wrong_secret), "ada").await,
        "client_secret",
    );

    let driver = driver(config(&server.issuer()));
    let used = code(server, &driver, "ada").await;
    driver.redeem(&attempt(), &used).await.unwrap();
    for code in [&used, "", "made&up"] {
        refused(driver.redeem(&attempt(), code).await, "code");
    }
    let (nonce, verifier) = ("d".repeat(64), "e".repeat(64));
    for (other, check) in [
        (SignInAttempt { nonce, ..attempt() }, "nonce"),
        (
            SignInAttempt {
                verifier,
                ..attempt()
            },
            "code",
        ),
    ] {
        let code = code(server, &driver, "ada").await;
        refused(driver.redeem(&other, &code).await, check);
    }
}

async fn a_token_is_good_for_its_audience_and_its_time(server: &OidcServer) {
    let token = server.token("ada");
    let mut for_api = config(&server.issuer());
    for_api.audience = Some("api".into());
    let for_api = driver(for_api);
    refused(for_api.verify(&token).await, "audience");
    sign_in(server, &for_api, "ada").await.unwrap();

    for (hours, check) in [(2, "expiry"), (-2, "start")] {
        let clock = HandClock::at(SystemClock.now().plus_nanos(hours * 3600 * SECOND));
        let driver = OidcProvider::new(config(&server.issuer()), clock).unwrap();
        refused(driver.verify(&token).await, check);
        refused(sign_in(server, &driver, "ada").await, check);
    }
}

async fn a_changed_token_is_refused(server: &OidcServer) {
    let driver = driver(config(&server.issuer()));
    let (ada, bob) = (server.token("ada"), server.token("bob"));
    let (message, signature) = ada.rsplit_once('.').unwrap();
    let (header, _) = message.split_once('.').unwrap();
    let claims = bob.split('.').nth(1).unwrap();
    let critical = encoded(json!({ "alg": "RS256", "crit": ["new"] }).to_string());
    let with = |algorithm| encoded(json!({ "alg": algorithm }).to_string());
    for (token, check) in [
        (format!("{header}.{claims}.{signature}"), "signature"),
        (format!("{header}.{claims}."), "signature"),
        (format!("{}.{claims}.", with("none")), "form"),
        (
            format!("{}.{claims}.{signature}", with("HS256")),
            "algorithm",
        ),
        (format!("{}.{claims}.{signature}", with("ES256")), "key"),
        (format!("{ada}.more"), "form"),
        (String::new(), "form"),
        (format!("{critical}.{claims}.{signature}"), "form"),
    ] {
        refused(driver.verify(&token).await, check);
    }
}

async fn a_modulus_with_a_byte_for_its_sign_is_the_same_key(server: &OidcServer) {
    let address = Url::parse(&server.issuer()).unwrap().join("jwks").unwrap();
    let request = crate::http::client(&address).unwrap().get(address);
    let answer = crate::http::ask("keys", request).await.unwrap();
    let mut jwks: Value = answer.json().unwrap();
    let modulus = &mut jwks["keys"][0]["n"];
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(modulus.as_str().unwrap());
    *modulus = encoded([vec![0], bytes.unwrap()].concat()).into();
    let (keys, token) = (Keys::of(&jwks).unwrap(), server.token("ada"));
    assert!(keys.open(&Token::parse(&token).unwrap()).unwrap().is_some());
}

async fn tokens_are_verified_when_the_provider_has_ended(server: OidcServer) {
    let driver = driver(config(&server.issuer()));
    driver.verify(&server.token("ada")).await.unwrap();
    let token = server.token("bob");
    drop(server);
    assert_eq!(driver.verify(&token).await.unwrap().subject, "bob");
}
