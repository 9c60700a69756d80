//! Sends the same random requests to a plain tree and to one that is split at random, and compares the
//! responses and the trees. The requests are made from the schemas in the operation table.
//!
//! `NEXUS_REPLAY` selects one seed, or a file with the trace that a failure has printed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use nexus_api::{Asks, AtMount, Right, Routing};
use nexus_app::encoded::{Served, catalog, schemas};
use nexus_federation::ROUTED_OPERATIONS;
use nexus_tests::http::{Answer, encode, file};
use nexus_tests::{Home, Http, Node, Random, widened};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::sharing::{key, ok};

/// The contents of `differential.toml`, which explains each field.
#[derive(Deserialize)]
struct Plan {
    requests: usize,
    splits: Vec<String>,
    directories: Vec<String>,
    values: BTreeMap<String, Vec<Value>>,
    aliases: BTreeMap<String, String>,
    frequent: Vec<String>,
    volatile: Vec<String>,
    unordered: Vec<String>,
    within_one_zone: Vec<String>,
    first_half: Vec<String>,
    second_half: Vec<String>,
    fixed: BTreeMap<String, String>,
    refuse_hidden_paths: Vec<String>,
    status_only: Vec<String>,
    not_compared: Vec<String>,
    must_succeed: Vec<String>,
}

fn pick<'a, T>(random: &mut Random, items: &'a [T]) -> &'a T {
    &items[random.below(items.len())]
}

/// Returns whether a list names an operation or its group.
fn names(list: &[String], operation: &Served) -> bool {
    let row = operation.row;
    list.iter()
        .any(|it| it == row.name || it.strip_suffix("/*") == Some(row.group))
}

fn json_operations() -> impl Iterator<Item = &'static Served> {
    catalog()
        .iter()
        .filter(|it| (it.json.is_some() || it.json_items.is_some()) && !it.row.address.is_empty())
}

impl Plan {
    fn operations(&self, except: &[String]) -> Vec<&'static Served> {
        let chosen = json_operations().filter(|it| {
            (it.policy.at_mount != AtMount::Stays || it.policy.routing != Routing::Zone)
                && !names(&self.not_compared, it)
                && !names(except, it)
        });
        let weighted = |it| vec![it; if names(&self.frequent, it) { 4 } else { 1 }];
        chosen.flat_map(weighted).collect()
    }

    /// Fills in each required field, and some of the optional fields that the plan has values for.
    fn request(&self, operation: &Served, random: &mut Random) -> Map<String, Value> {
        let (schema, mut request) = (schemas::schema_of_request(operation).to_value(), Map::new());
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            let own = format!("{}.{name}", operation.row.name);
            let values = |name: &String| self.values.get(self.aliases.get(name).unwrap_or(name));
            let is_required = values(&own).is_some()
                || schema["required"]
                    .as_array()
                    .is_some_and(|it| it.contains(&json!(name)));
            let value = match (
                values(&own).or_else(|| values(name)),
                field["type"].as_str(),
            ) {
                (Some(values), _) if !values.is_empty() && (is_required || random.below(3) > 0) => {
                    pick(random, values).clone()
                }
                (None, Some("integer")) if is_required => json!(1),
                (None, Some("array")) if is_required => json!([]),
                (None, _) if is_required => json!("x"),
                _ => continue,
            };
            request.insert(name.clone(), value);
        }
        request
    }

    /// Returns steps of the form `CALLER OPERATION REQUEST`. With an even seed, the tree is split at the start.
    fn trace(&self, seed: usize) -> Vec<String> {
        let (random, is_early) = (&mut Random::new(seed as u64), seed.is_multiple_of(2));
        let mut splits = Vec::from_iter(self.splits.iter().rev());
        splits.remove(random.below(splits.len()));
        let halves = [&self.second_half, &self.first_half].map(|other| self.operations(other));
        let mut steps = Vec::new();
        for number in 0..self.requests {
            while let Some(path) =
                splits.pop_if(|_| is_early || random.below(self.requests / 8) == 0)
            {
                let name = format!("z{}", steps.len());
                steps.push(format!("0 split {}", json!({ "path": path, "name": name })));
            }
            steps.extend(self.fixed.get(&number.to_string()).cloned());
            let caller = random.below(6).saturating_sub(2);
            let (name, request) = if number < 10 || random.below(5) == 0 {
                let (path, text) = (
                    pick(random, &self.values["file"]),
                    format!("line {number}\n"),
                );
                ("write", json!({ "path": path, "text": text }))
            } else {
                let operation = pick::<&Served>(random, &halves[2 * number / self.requests]);
                (operation.row.name, self.request(operation, random).into())
            };
            steps.push(format!("{caller} {name} {request}"));
        }
        steps
    }

    /// Removes what differs between any two nodes.
    fn strip(&self, operation: &str, value: &mut Value) {
        match value {
            Value::Array(items) => items
                .iter_mut()
                .for_each(|item| self.strip(operation, item)),
            Value::Object(fields) => fields.retain(|name, field| {
                self.strip(operation, field);
                if let Some(items) = field
                    .as_array_mut()
                    .filter(|_| self.unordered.contains(name))
                {
                    items.sort_by_key(Value::to_string);
                }
                if name == "warnings" || name == "missing" {
                    *field = json!(field.as_array().map(Vec::len));
                }
                !self.volatile.contains(name)
                    && !self.volatile.contains(&format!("{operation}.{name}"))
            }),
            _ => {}
        }
    }
}

/// The status of a response, and its items or its error.
struct Reply {
    status: u16,
    left_out: String,
    body: Value,
}

impl From<Answer> for Reply {
    fn from(answer: Answer) -> Self {
        Self {
            status: answer.status,
            left_out: answer.header("x-nexus-left-out").to_owned(),
            body: json!(answer.lines()),
        }
    }
}

/// Joins the pages of a response, which end at other places in a split tree.
fn send(http: &Http, operation: &Served, request: &Map<String, Value>) -> Reply {
    let mut reply = Reply::from(send_once(http, operation, request));
    if let Some(cursor) = reply.body.pointer("/0/next").filter(|it| it.is_string()) {
        let mut request = request.clone();
        request.insert("cursor".to_owned(), cursor.clone());
        let rest = send(http, operation, &request).body;
        for (name, field) in reply.body[0].as_object_mut().unwrap() {
            if let Some(items) = field.as_array_mut() {
                items.extend_from_slice(rest[0][name].as_array().map_or(&[][..], Vec::as_slice));
            }
        }
    }
    reply
}

fn send_once(http: &Http, operation: &Served, request: &Map<String, Value>) -> Answer {
    let text = |value: &Value| {
        encode(
            &value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned),
        )
    };
    let (row, mut fields) = (operation.row, request.clone());
    let (verb, mut target) = (
        format!("{:?}", row.verb).to_uppercase(),
        row.address.to_owned(),
    );
    fields.retain(|name, value| {
        let filled = target.replace(&format!("{{{name}}}"), &text(value));
        std::mem::replace(&mut target, filled) == target
    });
    let request = match row.asks {
        Asks::Body => http.request(&verb, &target).json(&fields.into()),
        Asks::Query => {
            let query = Vec::from_iter(
                fields
                    .iter()
                    .map(|(name, value)| format!("{name}={}", text(value))),
            );
            http.request(&verb, &format!("{target}?{}", query.join("&")))
        }
    };
    request.header("x-nexus-session", "work").send()
}

/// Returns the clients of an administrator, two users and an agent.
fn callers(node: &Node<'_>, plan: &Plan) -> [Http; 4] {
    let [ann, bob] = ["ann", "bob"].map(|name| key(node, name));
    let coder = ok(&node.cli(), "keys create coder --agent --rights read-write");
    ok(&node.cli(), "groups add staff bob");
    ok(
        &node.cli_with(&ann),
        &format!("mkdir -p {}", plan.directories.join(" ")),
    );
    [node.key(), &ann, &bob, &coder].map(|key| node.http().with_key(key))
}

struct Trial<'a> {
    plan: &'a Plan,
    plain: [Http; 4],
    split: [Http; 4],
    /// The steps that changed something or differed, with the differences as comments.
    story: Vec<String>,
    differences: usize,
    succeeded: &'a mut BTreeSet<&'static str>,
}

impl Trial<'_> {
    /// The wording of errors and warnings may differ.
    fn compare(&mut self, operation: &str, plain: &Reply, split: &Reply) -> bool {
        let [expected, found] = [plain, split].map(|it| {
            let mut whole =
                json!({ "status": it.status, "left_out": it.left_out, "body": it.body });
            self.plan.strip(operation, &mut whole);
            whole
        });
        let is_same = plain.status == split.status && (plain.status >= 300 || expected == found);
        if !is_same {
            self.story.push(format!(
                "# DIFFERS {operation}\n# plain {expected}\n# split {found}"
            ));
            self.differences += 1;
        }
        is_same
    }

    /// Returns whether the step has changed a tree.
    fn step(&mut self, step: &str) -> bool {
        let (caller, rest) = step.split_once(' ').unwrap();
        let (name, request) = rest.split_once(' ').unwrap();
        let caller: usize = caller.parse().unwrap();
        let request: Map<String, Value> = serde_json::from_str(request).unwrap();
        let (plain, split) = (&self.plain[caller], &self.split[caller]);
        if name == "split" {
            return split.post("/api/v2/mounts/split", &request.into()).status == 200;
        }
        if name == "write" {
            let [path, text] = ["path", "text"].map(|field| request[field].as_str().unwrap());
            let [plain, split] = [plain, split].map(|http| {
                let write = http
                    .request("PUT", &(file(path) + "?parents=true"))
                    .body(text);
                Reply::from(write.header("x-nexus-session", "work").send())
            });
            self.compare(name, &plain, &split);
            return plain.status.min(split.status) < 300;
        }
        let operation = json_operations().find(|it| it.row.name == name).unwrap();
        let split = send(split, operation, &request);
        let is_locked = split.status == 409 && split.body.to_string().contains("locked or open");
        if (split.status == 501 || is_locked) && names(&self.plan.within_one_zone, operation) {
            return false;
        }
        let plain = send(plain, operation, &request);
        if plain.status.max(split.status) < 300 {
            self.succeeded.insert(operation.row.name);
        }
        let is_excused = match plain.status == split.status {
            true => names(&self.plan.status_only, operation),
            false => {
                split.status >= 400
                    && names(&self.plan.refuse_hidden_paths, operation)
                    && self.names_hidden_path(caller, &request)
            }
        };
        if !is_excused {
            self.compare(name, &plain, &split);
        }
        operation.row.right != Right::Read && plain.status.min(split.status) < 300
    }

    /// Returns whether a request has a path at or below one that exists, and that the caller cannot see.
    fn names_hidden_path(&self, caller: usize, request: &Map<String, Value>) -> bool {
        let sees = |caller: usize, path: &Path| {
            self.plain[caller]
                .get(&format!("/api/v2/stat?path={}", path.display()))
                .status
                == 200
        };
        let texts = request
            .values()
            .filter_map(|it| it.as_str().or(it[0].as_str()));
        texts
            .flat_map(|text| Path::new(text).ancestors())
            .any(|path| sees(0, path) && !sees(caller, path))
    }

    fn trees_agree(&mut self, caller: usize) -> bool {
        let [plain, split] = [&self.plain, &self.split].map(|callers| {
            Reply::from(
                callers[caller]
                    .get("/api/v2/list?path=/&recursive=true&details=true")
                    .ok(),
            )
        });
        self.compare(&format!("the tree of caller {caller}"), &plain, &split)
    }
}

/// Returns a trace that reproduces the differences, if there are any.
fn run(plan: &Plan, steps: Vec<String>, succeeded: &mut BTreeSet<&'static str>) -> Option<String> {
    let homes = [Home::new(), Home::new()];
    let nodes = homes.each_ref().map(Home::start);
    let [plain, split] = nodes.each_ref().map(|node| callers(node, plan));
    let mut trial = Trial {
        plan,
        plain,
        split,
        story: Vec::new(),
        differences: 0,
        succeeded,
    };
    let agree = steps.into_iter().all(|step| {
        let before = trial.differences;
        trial.story.push(step.clone());
        let has_changed = trial.step(&step);
        trial
            .story
            .pop_if(|_| !has_changed && trial.differences == before);
        !has_changed || trial.trees_agree(trial.story.len() % 4)
    });
    let is_same = agree && (0..4).all(|caller| trial.trees_agree(caller)) && trial.differences == 0;
    let was_split = trial.story.iter().any(|step| step.starts_with("0 split "));
    (!is_same || !was_split).then(|| trial.story.join("\n"))
}

/// Two refusals agree whatever a split does, so an operation that never succeeds is not tested.
#[expect(
    clippy::print_stderr,
    reason = "the list shows which inputs the plan lacks"
)]
fn check_successes(plan: &Plan, succeeded: &BTreeSet<&'static str>) {
    let mut never = BTreeSet::from_iter(plan.operations(&[]).iter().map(|it| it.row.name));
    never.retain(|name| !succeeded.contains(name));
    eprintln!("these operations never succeeded: {never:?}");
    for name in &plan.must_succeed {
        assert!(succeeded.contains(name.as_str()), "{name} never succeeded");
    }
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "a developer selects a case through the environment"
)]
fn a_split_tree_answers_like_a_plain_one() {
    let read = |path: &str| std::fs::read_to_string(path).unwrap();
    let plan: Plan = toml::from_str(&read("tests/federation/differential.toml")).unwrap();
    let (replay, mut succeeded) = (std::env::var("NEXUS_REPLAY"), BTreeSet::new());
    let is_replay = replay.is_ok();
    let cases = match replay {
        Ok(case) => vec![case],
        Err(_) => (0..widened(2)).map(|seed| seed.to_string()).collect(),
    };
    let failures = Vec::from_iter(cases.iter().filter_map(|case| {
        let mut steps = match case.parse() {
            Ok(seed) => plan.trace(seed),
            Err(_) => read(case).lines().map(str::to_owned).collect(),
        };
        steps.retain(|line| !line.is_empty() && !line.starts_with('#'));
        run(&plan, steps, &mut succeeded).map(|trace| format!("# NEXUS_REPLAY={case}\n{trace}"))
    }));
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    if !is_replay {
        check_successes(&plan, &succeeded);
    }
}

/// The router would forward such an operation to one zone, and silently omit the others.
#[test]
fn every_operation_that_fans_out_has_a_method_in_the_router() {
    let fanning = catalog()
        .iter()
        .filter(|it| it.policy.at_mount == AtMount::FansOut);
    let mut names = Vec::from_iter(fanning.map(|it| it.row.name));
    assert!(names.contains(&"list"));
    names.retain(|name| !ROUTED_OPERATIONS.contains(name));
    assert!(
        names.is_empty(),
        "add {names:?} to `handlers!` in nexus-federation"
    );
}
