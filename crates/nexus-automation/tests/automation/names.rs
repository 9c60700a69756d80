//! Tests how undefined names in templates and conditions are reported, both when a workflow is
//! enabled and when it executes.

use nexus_api::RunState;
use serde_json::json;

use crate::world::{World, assert_says};

const PATH: &str = "/.nexus/workflows/w.yaml";

fn writing(content: &str) -> String {
    let step = json!({ "write": { "path": "a", "content": content } });
    format!(
        "on: {{manual: true}}\ninputs: {{word: {{default: größe}}, list: {{type: array, default: [null]}}}}\nsteps: [{step}]"
    )
}

#[tokio::test(start_paused = true)]
async fn a_missing_name_fails_every_slice_filter_and_operator() {
    let world = World::new().await;
    let filters = "abs attr('a') bool capitalize count dictsort e first float format indent int items join last length \
        lines list lower max min reject rejectattr('a') replace('a','b') reverse round safe select selectattr('a') \
        sort split string sum title tojson trim unique upper urlencode";
    let others = [
        "event.no[:10]",
        "event['no'][1:][:2]",
        "(event.no or event.nor)[::2]",
        "inputs.word[:event.no]",
        "inputs.word[event.no[:1] | length]",
        "inputs.list[0][:2]",
        "inputs.list[1] | tojson",
        "event.no ~ 'a'",
        "event.no + 1",
        "-event.no",
        "event.no == 1",
        "'a' in event.no",
        "event.no[0]",
    ];
    let filtered = filters
        .split_whitespace()
        .map(|it| format!("event.no | {it}"));
    for expression in filtered.chain(others.map(str::to_owned)) {
        world
            .enable("w", &writing(&format!("{{{{ {expression} }}}}")))
            .await;
        assert_eq!(world.run("w").await.state, RunState::Failed, "{expression}");
    }
}

#[tokio::test(start_paused = true)]
async fn slices_filters_and_defaults_of_names_that_are_there_work() {
    let world = World::new().await;
    for (template, text) in [
        ("ä[:] | {{inputs.word[1:][:2]|upper}}", "ä[:] | RÖ"),
        ("{{ (event.no or inputs['word'])[-2:] }}", "ße"),
        ("{{ event.no | default('a:b') | upper }}", "A:B"),
        ("{{ ('a' if event.no) | upper }}.", "."),
        ("{% if event.no %}{{ event.no[:1] }}{% endif %}.", "."),
        (
            "{% for c in(inputs.word)[:2] %}{{ loop.index }}{{ c[:1] }}{% endfor %}",
            "1g2r",
        ),
        ("{{ inputs.word is startingwith inputs.word[:1] }}", "true"),
        (
            "{{ inputs.word | list | sort(reverse=true) | length }}",
            "5",
        ),
        (
            "{% raw %}{{ no[:1] | no }}{% endraw %}",
            "{{ no[:1] | no }}",
        ),
    ] {
        world.enable("w", &writing(template)).await;
        assert_eq!(world.run("w").await.reason, None, "{template}");
        assert_eq!(world.read("/a").await, text, "{template}");
    }
}

#[tokio::test(start_paused = true)]
async fn enabling_refuses_a_name_that_can_never_be_there() {
    let world = World::new().await;
    let with = |rest: &str| format!("on: {{manual: true}}\nsteps:\n  - tag: {{add: a}}\n{rest}");
    for (text, words) in [
        (writing("{{ evnt.actor[:3] }}"), "closest match is `event`"),
        (
            writing("{{ evnt.actor | default('') }}"),
            "closest match is `event`",
        ),
        (writing("{{ inputs.wrod }}"), "closest match is `word`"),
        (writing("{{ secrets['token'] }}"), "`token`"),
        (
            writing("{{ steps.write.path }}"),
            "`steps` has no name `write`",
        ),
        (writing("{{ run.number }}"), "`number`"),
        (writing("{{ inputs.word | uper }}"), "filter `uper`"),
        (writing("{{ inputs.word is not lowr }}"), "test `lowr`"),
        (
            with("outputs: {a: '{{ steps.tag.text }}'}"),
            "`steps.tag` has no name `text`",
        ),
        (
            with("  - {if: 'has(steps.tga.error)', tag: {add: b}}"),
            "closest match is `tag`",
        ),
        (with("if: size(inputs.n) > 0"), "`inputs` has no name `n`"),
        (
            with("concurrency: {group: '{{ steps.tag.path }}'}"),
            "no name `tag`",
        ),
    ] {
        assert_says(world.enable_as(&world.admin, PATH, &text).await, words);
    }
}

#[tokio::test(start_paused = true)]
async fn enabling_warns_of_a_name_that_a_run_may_lack() {
    let world = World::new().await;
    let scheduled = |text| writing(text).replace("manual: true", "manual: true, every: 1h");
    for (text, words) in [
        (
            writing("{{ event.actr }}"),
            Some("closest match is `actor`"),
        ),
        (
            writing("{{ inputs.wrod | default('') }}"),
            Some("closest match is `word`"),
        ),
        (
            scheduled("{{ event.time[:10] }}"),
            Some("triggered by `manual`"),
        ),
        (scheduled("{{ event.time | default('now') }}"), None),
        (
            include_str!("../../../../deploy/workflows/inbox.yaml")
                .replace("  - remember", "  - write")
                .replace("text:", "content:")
                .replace("source:", "path:"),
            None,
        ),
    ] {
        let warnings = world.enable("w", &text).await.warnings;
        match words {
            Some(words) => assert!(warnings.concat().contains(words), "{text}: {warnings:?}"),
            None => assert_eq!(warnings, [""; 0], "{text}"),
        }
    }
}
