//! Exporters, which publish the changes of a zone to a message broker. Changes are published in
//! order and at least once, and a repeated message keeps its id.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{CreateExporter, ExporterList, Subscription};
use nexus_fs::{ProgressEdits, Session};
use nexus_kernel::{Durability, Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Message, Service, Topic};
use nexus_services::register::{Register, Registered, check_label};
use nexus_services::vault::StoredSecret;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::context::{ZoneContext, encode, read_entry};
use crate::mounts;
use crate::position::Position;
use crate::sealing::open_register;
use crate::subscription::{After, Events, Status, SubscriptionSpec, Tasks, is_refusal, taken};

const EXPORTERS_MAX: usize = 16;
/// The maximum number of messages in one published batch.
const MESSAGES_MAX: usize = 256;
/// Batches double from this size after each start, so that the position still advances if a broker
/// throttles large ones until they time out.
const MESSAGES_AT_FIRST: usize = 4;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Exporter {
    #[serde(flatten)]
    of: SubscriptionSpec,
    /// The full URL, including its password or token, encrypted. If this is set, the URL in `of`
    /// has no credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    login: Option<StoredSecret>,
}

impl Registered for Exporter {
    const SERVICE: Service = Service {
        name: "exporters",
        secret: true,
    };
    const NOUN: &'static str = "exporter";
}

/// The exporters of a zone. Only administrators can manage them.
#[derive(nexus_macros::SendSync)]
pub struct Exporters {
    context: Arc<ZoneContext>,
    all: Register<Exporter>,
    tasks: Tasks,
}

#[compile_once]
impl Exporters {
    pub(crate) async fn open(context: &Arc<ZoneContext>) -> Result<Self> {
        Ok(Self {
            context: Arc::clone(context),
            all: open_register(context, Exporter::reseal).await?,
            tasks: Tasks::default(),
        })
    }

    pub(crate) fn problems(&self) -> Vec<nexus_api::HealthProblem> {
        self.context
            .vault
            .problems_of(&self.all, |it| it.login.as_ref())
    }

    pub(crate) fn start(&self) {
        for (name, exporter) in self.all.all().iter() {
            self.follow(name, Arc::clone(exporter));
        }
    }

    pub(crate) async fn close(&self) {
        self.tasks.stop_all().await;
    }

    fn follow(&self, name: &str, exporter: Arc<Exporter>) {
        let context = Arc::clone(&self.context);
        self.tasks.start(name, move |control| {
            let (context, exporter) = (Arc::clone(&context), Arc::clone(&exporter));
            async move {
                let exporting = export(&context, &exporter, &control.status);
                control
                    .stop
                    .run_until_cancelled(exporting)
                    .await
                    .unwrap_or(Ok(()))
            }
        });
    }

    /// Creates an exporter. Fails if the broker cannot be reached.
    pub async fn create(&self, files: &Session, ask: CreateExporter) -> Result<Subscription> {
        files.check_administers().await?;
        crate::sites::check_not_confined(&self.context, "exporters")?;
        check_label(Exporter::NOUN, &ask.name)?;
        let mut subscribed = SubscriptionSpec {
            id: self.context.random_id(),
            url: ask.url.trim().to_owned(),
            paths: ask.paths,
            kinds: ask.kinds,
            actor: ask.actor,
            owner: self.context.owner(files)?,
            since: ask.after.unwrap_or(files.revision().await?).0,
            borders: Vec::new(),
        };
        subscribed.check(files).await?;
        connect(&self.context, &subscribed.url).await?;
        subscribed.begin(&self.context, files, ask.after).await?;
        let id = subscribed.id.clone();
        let mut exporter = Exporter {
            of: subscribed,
            login: None,
        };
        exporter.reseal(&self.context);
        let new = || match self.all.all() {
            all if all.contains_key(&ask.name) => Err(taken(Exporter::NOUN, &ask.name)),
            all if all.len() >= EXPORTERS_MAX => Err(Error::limit(
                "a zone can have at most 16 exporters; remove one first",
            )),
            _ => Ok(exporter),
        };
        let exporter = self.all.put(files.context(), &ask.name, new).await;
        if exporter.as_ref().is_err_and(is_refusal) {
            mounts::forget(&self.context, &id).await?;
        }
        let exporter = exporter?;
        self.follow(&ask.name, Arc::clone(&exporter));
        Ok(exporter.of.to_api(&ask.name, Status::default()))
    }

    /// Lists the exporters of the zone.
    pub async fn list(&self, files: &Session) -> Result<ExporterList> {
        files.check_administers().await?;
        let all = self.all.all();
        let result = all
            .iter()
            .map(|(name, one)| one.of.to_api(name, self.tasks.status(name)));
        Ok(ExporterList {
            exporters: result.collect(),
        })
    }

    /// Stops and removes an exporter.
    pub async fn remove(&self, files: &Session, name: &str) -> Result<Subscription> {
        files.check_administers().await?;
        let (exporter, status) = (self.all.find(name)?, self.tasks.status(name));
        self.all.remove(files.context(), name).await?;
        self.tasks.stop(name).await;
        mounts::forget(&self.context, &exporter.of.id).await?;
        let mut edits = ProgressEdits::default();
        edits.remove(&exporter.entry());
        self.context
            .zone
            .journal()
            .commit(edits, Durability::Relaxed)
            .await?;
        Ok(exporter.of.to_api(name, status))
    }
}

impl Exporter {
    fn reseal(&mut self, context: &ZoneContext) -> bool {
        if let Some(login) = &mut self.login {
            return login.reseal(&context.vault, &self.of.id);
        }
        let public = self.of.public_url();
        if context.vault.can_seal() && public != self.of.url {
            let url = std::mem::replace(&mut self.of.url, public);
            self.login = Some(StoredSecret::new(&context.vault, &self.of.id, &url));
        }
        self.login.is_some()
    }

    /// Returns the name of the entry that stores the exporter's position in the change feed.
    fn entry(&self) -> String {
        format!("exporters/{}", self.of.id)
    }
}

async fn connect(context: &ZoneContext, url: &str) -> Result<Arc<dyn Topic>> {
    context.means.check_not_detached("message brokers")?;
    let brokers = context.means.brokers.as_ref().ok_or_else(|| {
        Error::unsupported(
            "no message broker is allowed on this node; add one to the setting \
             `outbound.brokers`",
        )
    })?;
    brokers.connect(url).await
}

async fn export(
    context: &Arc<ZoneContext>,
    exporter: &Exporter,
    status: &Mutex<Status>,
) -> Result<()> {
    let (journal, of) = (context.zone.journal(), &exporter.of);
    let stored = read_entry(&journal, &exporter.entry()).await?;
    let mut stored = stored.unwrap_or(Position::after(of.since));
    status.lock().revision = Some(stored.revision());
    let login = exporter.login.as_ref();
    let url = login
        .map(|login| login.open(&context.vault, &of.id))
        .transpose()?;
    let topic = connect(context, url.as_ref().unwrap_or(&of.url)).await?;
    let mut events = Events::open(context, of, stored, status).await?;
    let mut most = MESSAGES_AT_FIRST;
    let mut position = stored;
    loop {
        position = events
            .fill(Duration::from_secs(5))
            .await?
            .unwrap_or(position);
        let (mut edits, mut messages) = (ProgressEdits::default(), Vec::new());
        let taken = events.unsent.len().min(most);
        for (after, event) in events.unsent.drain(..taken) {
            match after {
                After::Own(after) => position = after,
                After::Mounted(mark) => mark.stage(&mut edits),
            }
            messages.extend(event.map(|event| Message {
                id: format!("{}-{}", of.id, event["id"].as_str().unwrap_or_default()),
                body: encode(&event),
            }));
        }
        if !messages.is_empty() {
            topic.publish(messages).await?;
            most = MESSAGES_MAX.min(2 * most);
        }
        if taken > 0 || position.is_far_from(stored) {
            edits.put(&exporter.entry(), encode(&position));
            journal.commit(edits, Durability::Relaxed).await?;
            stored = position;
        }
        let mut status = status.lock();
        status.of_mounts = events.mounted.problem();
        (status.revision, status.problem) = (Some(position.revision()), None);
    }
}
