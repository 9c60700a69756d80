//! What a zone stores about the quotas that it shares with its parent and its subzones.

use std::sync::Arc;

use nexus_api::Quota;
use nexus_fs::Load;
use nexus_kernel::Result;
use nexus_service_api::{Context, Service, Settings};
use nexus_services::register::{Register, Registered};
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Account {
    /// The limits that the subzone knows of, or `None` while they are being changed.
    pub limits: Option<Quota>,
    /// The inodes from the root to the mount point.
    pub chain: Vec<u64>,
    pub allowance: Load,
}

impl Registered for Account {
    const SERVICE: Service = Service {
        name: "allowances",
        secret: false,
    };
    const NOUN: &'static str = "allowance";
}

/// The allowances that a zone has granted, and the limits above it.
pub(crate) struct Accounts {
    pub rows: Register<Account>,
    pub changing: tokio::sync::Mutex<()>,
}

impl Accounts {
    pub(crate) async fn open(settings: &dyn Settings) -> Result<Self> {
        Ok(Self {
            rows: Register::open(settings).await?,
            changing: tokio::sync::Mutex::default(),
        })
    }

    pub(crate) fn get(&self, name: &str) -> Account {
        let unlimited = || Account {
            limits: Some(Quota::default()),
            ..Account::default()
        };
        self.rows
            .get(name)
            .map_or_else(unlimited, Arc::unwrap_or_clone)
    }

    /// Stores an account if it has changed. One without limits needs no row.
    pub(crate) async fn store(&self, name: &str, account: Account) -> Result<()> {
        let new = Some(Arc::new(account)).filter(|it| it.limits != Some(Quota::default()));
        if new == self.rows.get(name) {
            return Ok(());
        }
        let change = || Ok(vec![(name.to_owned(), new)]);
        self.rows.change_all(&Context::system(), change).await
    }
}
