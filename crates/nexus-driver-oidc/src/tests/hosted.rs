//! Tests discovery documents and tokens in the formats that hosted identity providers use.

use nexus_service_api::IdentityProvider;
use serde_json::{Value, json};

use super::scripted::{DISCOVERY, NOW, Scripted, changed};
use super::*;

const ANN: &str = "00uid4BxXw6I6TV4m0g3";
const EVE: &str = "00ujmkLgagxeRrAg20g3";
const CLIENT: &str = "0oa1b2c3d4E5f6G7h8i9";

/// Returns a provider that serves the discovery document of GitHub Actions with `changes` applied.
async fn workload_issuer(changes: Value) -> Scripted {
    let provider = Scripted::start().await;
    let document = json!({
        "issuer": provider.issuer,
        "jwks_uri": format!("{}/keys", provider.issuer),
        "subject_types_supported": ["public", "pairwise"],
        "response_types_supported": ["id_token"],
        "claims_supported": ["sub", "aud", "exp", "iat", "iss", "jti", "nbf", "ref", "repository"],
        "id_token_signing_alg_values_supported": ["RS256"],
        "scopes_supported": ["openid"],
    });
    provider.answer(DISCOVERY, "200 OK", changed(document, &changes));
    provider
}

fn okta_access_token(changes: Value) -> Value {
    let claims = json!({
        "ver": 1, "jti": "AT.0mP4JKAZX1iACIT4vbEDF7Lp", "iat": NOW, "scp": ["openid", "email"],
        "cid": CLIENT, "uid": ANN, "sub": "ann@example.org",
    });
    changed(claims, &changes)
}

#[tokio::test]
async fn an_issuer_without_sign_in_still_verifies_tokens() {
    let subject = "repo:acme/site:ref:refs/heads/main";
    let urn = json!({ "authorization_endpoint": "urn:kubernetes:programmatic_authorization" });
    for changes in [json!({}), urn] {
        let provider = workload_issuer(changes).await;
        let claims =
            json!({ "sub": subject, "nonce": null, "jti": "example-id", "nbf": NOW - 600 });
        assert_eq!(provider.verify(claims).await.unwrap().subject, subject);
        let refused = provider.driver.sign_in_address(&attempt()).await;
        assert!(
            refused
                .unwrap_err()
                .message()
                .contains("not support browser sign-in")
        );
        let redeemed = provider.redeem(json!({})).await;
        fails(redeemed, Kind::Unsupported, "not support browser sign-in");
    }
}

#[tokio::test]
async fn an_unprotected_endpoint_is_refused_at_sign_in() {
    let plain = "ftp://localhost/auth";
    let endpoints = json!({ "authorization_endpoint": plain, "token_endpoint": plain });
    let provider = workload_issuer(endpoints).await;
    unavailable(provider.redeem(json!({})).await, "not a plain https URL");
}

#[tokio::test]
async fn oktas_access_and_id_tokens_name_the_same_user() {
    let provider = Scripted::start().await;
    let id_token = json!({
        "ver": 1, "jti": "ID.4eAWJOCMB3SX8XewDfVR", "sub": ANN,
        "email": "ann@example.org", "email_verified": true,
    });
    assert_eq!(provider.redeem(id_token).await.unwrap().subject, ANN);
    let vouched = provider.verify(okta_access_token(json!({}))).await.unwrap();
    // A login is not a verified address.
    assert_eq!((vouched.subject.as_str(), vouched.email), (ANN, None));
}

#[tokio::test]
async fn no_claim_that_a_user_can_choose_makes_them_somebody_else() {
    let provider = Scripted::start().await;
    for (claims, subject, login) in [
        (okta_access_token(json!({})), ANN, Some("ann@example.org")),
        // Eve has chosen Ann's id as her login.
        (
            okta_access_token(json!({ "uid": EVE, "sub": ANN })),
            EVE,
            None,
        ),
        (okta_access_token(json!({ "uid": null })), CLIENT, None),
        // At other providers `uid` and `cid` are ordinary attributes.
        (
            json!({ "sub": "eve@example.org", "uid": ANN, "cid": CLIENT, "jti": "7" }),
            "eve@example.org",
            None,
        ),
        (json!({ "sub": "eve", "uid": 1000, "jti": 7 }), "eve", None),
    ] {
        let token = provider.token(1, &claims);
        assert_eq!(
            provider.driver.verify(&token).await.unwrap().subject,
            subject
        );
        let found = provider.driver.login_subject(&token).await.unwrap();
        assert_eq!(found.as_deref(), login, "{claims}");
    }
    for changes in [
        json!({ "uid": null, "cid": ANN, "sub": ANN }),
        json!({ "uid": "" }),
    ] {
        refused(provider.verify(okta_access_token(changes)).await, "claims");
    }
}
