//! Tests the rows that services store in a zone.

use nexus_kernel::Kind;
use nexus_service_api::{Context, Expect, RowChange, Service};

use crate::support::fresh;

pub(crate) const NOTES: Service = Service {
    name: "notes",
    secret: false,
};

pub(crate) fn set(name: &str, value: Option<&'static str>) -> RowChange {
    RowChange {
        name: name.into(),
        value: value.map(Into::into),
        expect: Expect::Any,
    }
}

#[tokio::test]
async fn rows_change_together_and_keep_their_history() {
    let (zone, _) = fresh().await;
    let (rows, who) = (zone.settings().rows(NOTES).unwrap(), Context::system());
    let first = rows
        .commit(&who, &[set("a", Some("1")), set("b", Some("1"))])
        .await
        .unwrap();
    let stale = RowChange {
        expect: Expect::Absent,
        ..set("b", Some("2"))
    };
    let refused = rows.commit(&who, &[set("a", Some("2")), stale]).await;
    assert_eq!(refused.unwrap_err().kind(), Kind::Conflict);
    assert_eq!(rows.get("a").await.unwrap().unwrap().value, "1");

    let second = rows.commit(&who, &[set("a", None)]).await.unwrap();
    assert_eq!(rows.get_at("a", first).await.unwrap().unwrap().value, "1");
    assert_eq!(rows.get_at("a", second).await.unwrap(), None);
    assert_eq!(rows.list(None, 9).await.unwrap()[0].name, "b");
    assert_eq!(rows.list(Some("b"), 9).await.unwrap(), []);
    let others = zone
        .settings()
        .rows(Service {
            name: "note",
            ..NOTES
        })
        .unwrap();
    assert_eq!(others.list(None, 9).await.unwrap(), []);
}

#[tokio::test]
async fn settings_become_rows() {
    let (zone, _) = fresh().await;
    let settings = zone.settings();
    for name in (0..1_200)
        .map(|i| format!("note/{i}"))
        .chain(["notes".into()])
    {
        settings
            .put(&name, Some(name.clone().into()), Expect::Any)
            .await
            .unwrap();
    }
    let rows = settings.rows(NOTES).unwrap();
    rows.adopt_settings("note/").await.unwrap();
    assert_eq!(settings.list("note", None, 9).await.unwrap().len(), 1);
    assert_eq!(rows.list(None, 2_000).await.unwrap().len(), 1_200);
    assert_eq!(rows.get("999").await.unwrap().unwrap().value, "note/999");
}
