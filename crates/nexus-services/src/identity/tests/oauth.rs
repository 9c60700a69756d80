//! Tests the lifetimes of OAuth codes and tokens. The console's tests cover the protocol.

use nexus_api::{Delegate, ask};
use nexus_kernel::{Result, Timestamp};
use nexus_service_api::{KeyService, Principal, Rights};

use super::super::{Consent, Keys, OAuth, TokenRequest, Tokens};
use super::world::{DAY, World, admin, context_of};

const SECOND: i64 = 1_000_000_000;

impl World {
    fn oauth(&self) -> OAuth {
        OAuth(Keys::clone(&self.keys))
    }

    async fn consent(&self) -> String {
        let key = self.make(admin()).await;
        let who = context_of(&self.keys.authenticate(&key.secret).await.unwrap());
        let consent = Consent {
            access: ask!(Delegate {
                agent: "helper".into(),
                rights: Rights::ReadOnly,
                path: "/".into(),
                until: Timestamp(DAY)
            }),
            client_id: "client".into(),
            redirect_uri: "http://localhost/".into(),
            challenge: "challenge".into(),
            audience: "/mcp".into(),
        };
        self.oauth().grant(&who, consent).await.unwrap()
    }

    async fn exchange(&self, secret: &str, challenge: Option<&str>) -> Result<Tokens> {
        let request = TokenRequest {
            secret: secret.into(),
            challenge: challenge.map(Into::into),
            client_id: "client".into(),
            redirect_uri: None,
            audience: None,
            rights_max: Rights::ReadWrite,
        };
        self.oauth().exchange(request).await
    }

    fn holder_of(&self, tokens: &Tokens) -> Result<Principal> {
        self.oauth().authenticate(&tokens.access, "/mcp")
    }
}

#[tokio::test]
async fn codes_tokens_and_grants_expire() {
    let world = World::new().await;
    world.clock.set(0);
    let (used, late) = (world.consent().await, world.consent().await);
    world.clock.set(299 * SECOND);
    let first = world.exchange(&used, Some("challenge")).await.unwrap();
    world.clock.set(300 * SECOND);
    assert!(world.exchange(&late, Some("challenge")).await.is_err());
    world.clock.set((299 + 3_599) * SECOND);
    let watcher = world.holder_of(&first).unwrap();
    world.clock.set((299 + 3_600) * SECOND);
    assert!(world.holder_of(&first).is_err());
    let second = world.exchange(&first.refresh, None).await.unwrap();
    assert!(world.holder_of(&second).is_ok());
    assert!(
        !watcher.revocation.is_revoked(),
        "a refresh ends no request"
    );
    world.clock.set(DAY);
    assert!(world.exchange(&second.refresh, None).await.is_err());
}

#[tokio::test]
async fn a_replaced_refresh_token_revokes_the_grant_after_a_minute() {
    let world = World::new().await;
    world.clock.set(0);
    let first = world
        .exchange(&world.consent().await, Some("challenge"))
        .await
        .unwrap();
    let second = world.exchange(&first.refresh, None).await.unwrap();
    let third = world.exchange(&second.refresh, None).await.unwrap();
    let world = world.restarted().await;
    world.clock.set(59 * SECOND);
    let again = world.exchange(&first.refresh, None).await.unwrap();
    assert_eq!(
        (&again.access, &again.refresh),
        (&third.access, &third.refresh)
    );
    let watcher = world.holder_of(&third).unwrap();
    world.clock.set(60 * SECOND);
    assert!(world.exchange(&second.refresh, None).await.is_err());
    assert!(world.holder_of(&third).is_err() && watcher.revocation.is_revoked());
    assert!(world.exchange(&third.refresh, None).await.is_err());
}
