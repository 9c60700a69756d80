//! Handlers for search, memories, trajectories, playbooks, skills and contexts.

use futures::future::BoxFuture;
use nexus_api::{
    AddToTrajectory, BuildContext, DecideSkill, ExportSkill, Forget, GetMemoryGraph, GetPlaybook,
    GetSearchStatus, GetSkill, GetTrajectory, ImportSkills, InstallSkill, ListMemoryDirectories,
    ListPlaybooks, ListSkillProposals, ListSkills, ListTrajectories, PublishSkill, ReadText,
    Recall, Reflect, RegisterMemories, Remember, SearchPassages, StartTrajectory,
    UnregisterMemories, UpdateMemory, UpdatePlaybook,
};
use nexus_dispatch::requests::{
    CheckLanguageModel, CreateSkill, GetMemory, LocateMemory, LocateSkillFile,
};
use nexus_kernel::Result;
use nexus_knowledge::{Asker, Knowledge, playbooks, skills};

use super::{Call, Table};

/// Registers one handler per line, written as `Request => expression;`. A handler may wait for the
/// index, a parser or a model.
macro_rules! serve {
    ($table:ident.$add:ident, |$knowledge:ident, $asker:ident, $ask:ident| $($request:ty => $run:expr;)*) => {$(
        $table.$add(|call, $ask: $request| done(call, $ask, |$knowledge, $asker, $ask| Box::pin(async move {
            let _ = (&$knowledge, &$ask);
            $run.await
        })));
    )*};
}

/// A handler. It receives `Knowledge` as a `Result` because skills and playbooks are plain files,
/// which also work on a node without an index.
type Run<O, A> = for<'a> fn(Result<&'a Knowledge>, &'a Asker, O) -> BoxFuture<'a, Result<A>>;

async fn done<O, A>(call: Call, ask: O, run: Run<O, A>) -> Result<A> {
    let zone = call.zone()?;
    let asker = zone.asker(&call.files);
    let work = run(zone.services.knowledge(), &asker, ask);
    zone.until_closing(work).await
}

pub(super) fn serve(table: &mut Table) {
    serve! { table.serve, |knowledge, asker, ask|
        SearchPassages => knowledge?.search(&asker.files, ask);
        GetSearchStatus => {
            crate::audit::note_wait(ask.wait_ms.is_some_and(|wait| wait > 0));
            knowledge?.status(&asker.files, ask)
        };
        ReadText => knowledge?.text(&asker.files, ask);
        Remember => knowledge?.remember(asker, ask);
        Recall => knowledge?.recall(asker, ask);
        UpdateMemory => knowledge?.update_memory(&asker.files, ask);
        Forget => knowledge?.forget(&asker.files, &ask.path);
        GetMemoryGraph => knowledge?.memory_graph(asker, ask);
        RegisterMemories => knowledge?.register_memories(&asker.files, ask);
        UnregisterMemories => knowledge?.unregister_memories(&asker.files, &ask.path);
        ListMemoryDirectories => knowledge?.memory_directories(&asker.files);
        StartTrajectory => knowledge?.start_trajectory(&asker.files, ask);
        AddToTrajectory => knowledge?.add_to_trajectory(&asker.files, ask);
        GetTrajectory => knowledge?.trajectory(&asker.files, &ask.id);
        ListTrajectories => knowledge?.trajectories(&asker.files, ask);
        Reflect => knowledge?.reflect(asker, &ask.id);
        UpdatePlaybook => playbooks::update(&asker.files, ask);
        GetPlaybook => playbooks::get(&asker.files, &ask.name);
        ListPlaybooks => playbooks::list(&asker.files);
        ListSkills => skills::list(&asker.files, ask);
        GetSkill => skills::get(&asker.files, ask);
        InstallSkill => skills::install(&asker.files, ask);
        ImportSkills => skills::import(&asker.files, ask);
        ExportSkill => skills::export(&asker.files, ask);
        PublishSkill => skills::publish(asker, ask);
        ListSkillProposals => skills::proposals(&asker.files);
        DecideSkill => skills::decide(asker, ask);
        BuildContext => knowledge?.build_context(asker, ask);
    }
    serve! { table.handle, |knowledge, asker, ask|
        GetMemory => knowledge?.memory(&asker.files, &ask.path);
        CreateSkill => skills::create(&asker.files, ask.front_matter, ask.body, ask.tier);
        LocateSkillFile => skills::locate_file(&asker.files, ask.tier, &ask.name, &ask.file);
    }
    table.handle(|call, CheckLanguageModel| async move {
        let knowledge = call.services()?.knowledge()?;
        knowledge.language_model().map(drop)
    });
    table.handle(|call, LocateMemory(name, scopes)| async move {
        let asker = call.zone()?.asker(&call.files);
        let path = |scope| Knowledge::place_of_memory(&asker, scope, None, &name).ok();
        Ok(scopes.into_iter().filter_map(path).collect())
    });
}
