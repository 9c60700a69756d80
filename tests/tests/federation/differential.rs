//! Sends the same random requests to a plain tree and to one that is split at random, and compares the
//! responses and the trees. The requests are made from the schemas in the operation table.

use std::collections::BTreeMap;

use nexus_api::{Asks, AtMount, Right, Routing};
use nexus_app::encoded::{Served, catalog, schemas};
use nexus_tests::http::{Answer, encode};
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
    since_the_split: Vec<String>,
    not_compared: Vec<String>,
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

impl Plan {
    fn operations(&self, has_whole_history: bool) -> Vec<&'static Served> {
        let chosen = catalog().iter().filter(|it| {
            (it.policy.at_mount != AtMount::Stays || it.policy.routing != Routing::Zone)
                && (it.json.is_some() || it.json_items.is_some())
                && !it.row.address.is_empty()
                && !names(&self.not_compared, it)
                && (has_whole_history || !names(&self.since_the_split, it))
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

    /// Removes what differs between any two nodes.
    fn strip(&self, value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(|item| self.strip(item)),
            Value::Object(fields) => fields.retain(|name, field| {
                self.strip(field);
                if let Some(items) = field
                    .as_array_mut()
                    .filter(|_| self.unordered.contains(name))
                {
                    items.sort_by_key(Value::to_string);
                }
                if name == "warnings" {
                    *field = json!(field.as_array().map(Vec::len));
                }
                !self.volatile.contains(name)
            }),
            _ => {}
        }
    }
}

/// The status of a response, and its items or its error.
struct Reply {
    status: u16,
    body: Value,
}

impl From<Answer> for Reply {
    fn from(answer: Answer) -> Self {
        Self {
            status: answer.status,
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
                items.extend_from_slice(rest[0][name].as_array().unwrap());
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
    /// The requests that changed something, and the differences.
    story: Vec<String>,
    differences: usize,
    zones: usize,
}

impl Trial<'_> {
    /// The wording of errors and warnings may differ.
    fn compare(&mut self, what: &str, plain: &Reply, split: &Reply) -> bool {
        let [expected, found] = [plain, split].map(|reply| {
            let mut whole = json!({ "status": reply.status, "body": reply.body });
            self.plan.strip(&mut whole);
            whole
        });
        let is_same = plain.status == split.status && (plain.status >= 300 || expected == found);
        if !is_same {
            self.story
                .push(format!("DIFFERS {what}\n plain {expected}\n split {found}"));
            self.differences += 1;
        }
        is_same
    }

    fn on_both(&mut self, what: &str, caller: usize, ask: impl Fn(&Http) -> Answer) -> bool {
        let (plain, split) = (ask(&self.plain[caller]), ask(&self.split[caller]));
        self.compare(&format!("{caller} {what}"), &plain.into(), &split.into())
    }

    fn split_at(&mut self, path: &str) {
        let request = json!({ "path": path, "name": format!("z{}", self.story.len()) });
        let answer = self.split[0].post("/api/v2/mounts/split", &request);
        self.zones += usize::from(answer.status == 200);
        self.story.push(format!("split {path}: {}", answer.status));
    }

    /// Returns whether the trees are still the same for the caller.
    fn step(&mut self, operation: &Served, caller: usize, random: &mut Random) -> bool {
        let request = self.plan.request(operation, random);
        let what = format!("{caller} {} {}", operation.row.name, json!(request));
        let split = send(&self.split[caller], operation, &request);
        if split.status == 501 && names(&self.plan.within_one_zone, operation) {
            return true;
        }
        let plain = send(&self.plain[caller], operation, &request);
        // A move between zones first reads its source, so it does not find one that is hidden.
        if (operation.row.name, plain.status, split.status) != ("rename", 403, 404) {
            self.compare(&what, &plain, &split);
        }
        if operation.row.right == Right::Read || plain.status.min(split.status) >= 300 {
            return true;
        }
        self.story.push(what);
        self.trees_agree(random.below(4))
    }

    fn trees_agree(&mut self, caller: usize) -> bool {
        self.on_both("tree", caller, |http| {
            http.get("/api/v2/list?path=/&recursive=true&details=true")
                .ok()
        })
    }
}

/// With an even seed, the tree is split before it has a history, so that histories can be compared too.
fn try_seed(plan: &Plan, seed: usize) -> Option<String> {
    let homes = [Home::new(), Home::new()];
    let nodes = homes.each_ref().map(Home::start);
    let [plain, split] = nodes.each_ref().map(|node| callers(node, plan));
    let mut trial = Trial {
        plan,
        plain,
        split,
        story: Vec::new(),
        differences: 0,
        zones: 0,
    };
    let (random, is_early) = (&mut Random::new(seed as u64), seed.is_multiple_of(2));
    let mut splits = Vec::from_iter(plan.splits.iter().rev());
    splits.remove(random.below(splits.len()));
    let operations = plan.operations(is_early);
    for number in 0..plan.requests {
        while let Some(path) = splits.pop_if(|_| is_early || random.below(plan.requests / 8) == 0) {
            trial.split_at(path);
        }
        let caller = random.below(6).saturating_sub(2);
        if number < 10 || random.below(5) == 0 {
            let path = pick(random, &plan.values["file"]).as_str().unwrap();
            trial.story.push(format!("{caller} write {path}"));
            trial.on_both(path, caller, |http| {
                http.write(path, format!("line {number}\n"))
            });
        } else if !trial.step(pick::<&Served>(random, &operations), caller, random) {
            break;
        }
    }
    let is_same = (0..4).all(|caller| trial.trees_agree(caller)) && trial.differences == 0;
    (!is_same || trial.zones == 0).then(|| format!("seed {seed}:\n{}", trial.story.join("\n")))
}

#[test]
fn a_split_tree_answers_like_a_plain_one() {
    let plan = std::fs::read_to_string("tests/federation/differential.toml").unwrap();
    let plan: Plan = toml::from_str(&plan).unwrap();
    let failures = Vec::from_iter((0..widened(2)).filter_map(|seed| try_seed(&plan, seed)));
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}
