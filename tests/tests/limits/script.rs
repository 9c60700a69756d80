//! Runs the steps of a case. `cases.txt` explains their notation.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use nexus_tests::http::Answer;
use nexus_tests::{Node, Polling};
use serde_json::Value;

/// From this count on, the repetitions of a request are sent by several threads.
const CONCURRENT_FROM: usize = 500;
const THREADS: usize = 8;

pub(super) struct Script<'a> {
    node: &'a Node<'a>,
    variables: BTreeMap<String, String>,
    held: Vec<TcpStream>,
    slowest_refusal: Duration,
}

impl<'a> Script<'a> {
    /// Runs the steps in a new directory. Returns the time of the slowest refusal.
    pub(super) fn run(node: &'a Node<'a>, directory: &str, steps: &[String]) -> Duration {
        let variables = [
            ("d", directory),
            ("key", node.key()),
            ("admin", node.key()),
            ("LF", "\n"),
        ];
        let mut script = Self {
            node,
            variables: variables
                .map(|(name, value)| (format!("${name}"), value.to_owned()))
                .into(),
            held: Vec::new(),
            slowest_refusal: Duration::ZERO,
        };
        script.step("PUT files$d/f?parents=true text");
        for step in steps {
            script.step(step);
        }
        script.slowest_refusal
    }

    fn step(&mut self, step: &str) {
        let (verb, rest) = cut(step, " ");
        match verb {
            "slow" | "with" | "see" => {}
            "run" => super::functions::run(rest, self.node, &self.variables["$d"]),
            "as" => _ = self.variables.insert("$key".into(), self.expand(rest)),
            "hold" => self.hold(rest),
            "until" => {
                let (request, expected) = cut(rest, " => ");
                Polling::by_process().until(step, || holds(expected, &self.send(request).0));
            }
            _ => match verb.strip_suffix('x') {
                Some(times) => self.repeat(count(times), rest),
                None => {
                    let (step, saved) = cut(step, " -> ");
                    let (answer, took) = self.check(step);
                    if answer.status >= 400 {
                        self.slowest_refusal = self.slowest_refusal.max(took);
                    }
                    if let Some((name, source)) = saved.split_once(' ') {
                        self.variables.insert(name.into(), part(&answer, source));
                    }
                }
            },
        }
    }

    fn repeat(&mut self, times: usize, steps: &str) {
        let numbered = |n: usize| {
            steps
                .replace("$n", &n.to_string())
                .replace("$m", &(n + 1).to_string())
                .replace("$N", "$n")
        };
        if times < CONCURRENT_FROM || steps.starts_with("hold ") {
            for n in 0..times {
                numbered(n).split(" ; ").for_each(|step| self.step(step));
            }
            return;
        }
        let script = &*self;
        std::thread::scope(|scope| {
            for first in 0..THREADS {
                scope.spawn(move || {
                    for n in (first..times).step_by(THREADS) {
                        numbered(n)
                            .split(" ; ")
                            .for_each(|step| _ = script.check(step));
                    }
                });
            }
        });
    }

    fn check(&self, step: &str) -> (Answer, Duration) {
        let (request, expected) = cut(step, " => ");
        let (answer, took) = self.send(request);
        assert!(
            holds(&self.expand(expected), &answer),
            "{step}\n  got {} {:.500}",
            answer.status,
            text(&answer)
        );
        (answer, took)
    }

    fn send(&self, request: &str) -> (Answer, Duration) {
        let request = self.expand(request);
        let Parts {
            method,
            target,
            headers,
            body,
        } = Parts::of(&request);
        let http = self.node.http().with_key(&self.variables["$key"]);
        let mut request = match method {
            "GRPC" => {
                let length = u32::try_from(body.len()).unwrap().to_be_bytes();
                let call = http
                    .request("POST", &target)
                    .header("content-type", "application/grpc");
                call.body([&[0], &length[..], body.as_bytes()].concat())
            }
            _ => http.request(method, &target).body(body),
        };
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let begun = Instant::now();
        (request.send(), begun.elapsed())
    }

    fn hold(&mut self, request: &str) {
        let request = self.expand(request);
        let Parts {
            method,
            target,
            headers,
            body,
        } = Parts::of(&request);
        let mut lines = vec![format!(
            "{method} {target} HTTP/1.1\r\nhost: {}",
            self.node.address()
        )];
        lines.push(format!("authorization: Bearer {}", self.variables["$key"]));
        lines.extend(
            headers
                .iter()
                .map(|(name, value)| format!("{name}: {value}")),
        );
        if !headers.iter().any(|(name, _)| *name == "content-length") {
            lines.push(format!("content-length: {}", body.len()));
        }
        super::functions::allow_many_sockets();
        let mut stream = super::functions::connect(self.node);
        // The node may refuse the request before it has read all of it.
        _ = write!(stream, "{}\r\n\r\n{body}", lines.join("\r\n"));
        if method == "GET" {
            stream.peek(&mut [0]).unwrap();
        }
        self.held.push(stream);
    }

    /// Replaces the variables, and then the repetitions from the inside out.
    fn expand(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for (name, value) in &self.variables {
            text = text.replace(name, value);
        }
        while let Some(start) = text.rfind('<') {
            let end = start + text[start..].find('>').unwrap();
            let sign = start + text[start..].find(['*', ',']).unwrap();
            let (times, piece) = (count(&text[start + 1..sign]), &text[sign + 1..end]);
            let separator = text[sign..=sign].trim_matches('*');
            let repeated = match separator.is_empty() && !piece.contains("$i") {
                true => piece.repeat(times),
                false => {
                    let around = Vec::from_iter(piece.split("$i"));
                    Vec::from_iter((0..times).map(|i| around.join(&i.to_string()))).join(separator)
                }
            };
            text = [&text[..start], &repeated, &text[end + 1..]].concat();
        }
        text
    }
}

struct Parts<'a> {
    method: &'a str,
    target: String,
    headers: Vec<(&'a str, &'a str)>,
    body: &'a str,
}

impl<'a> Parts<'a> {
    fn of(request: &'a str) -> Self {
        let (method, rest) = cut(request, " ");
        let ((target, mut body), mut headers) = (cut(rest, " "), Vec::new());
        while let Some(rest) = body.strip_prefix('+') {
            let (header, rest) = cut(rest, " ");
            headers.push(cut(header, ":"));
            body = rest;
        }
        headers.extend(
            body.starts_with('{')
                .then_some(("content-type", "application/json")),
        );
        headers.extend(
            (target == "/mcp").then_some(("accept", "application/json, text/event-stream")),
        );
        let base = if target.starts_with('/') {
            ""
        } else {
            "/api/v2/"
        };
        Self {
            method,
            target: format!("{base}{target}"),
            headers,
            body,
        }
    }
}

fn cut<'a>(text: &'a str, separator: &str) -> (&'a str, &'a str) {
    text.split_once(separator).unwrap_or((text, ""))
}

fn count(text: &str) -> usize {
    let in_unit = |(unit, shift)| Some(text.strip_suffix(unit)?.parse::<usize>().ok()? << shift);
    let count = [("", 0), ("Ki", 10), ("Mi", 20)]
        .into_iter()
        .find_map(in_unit);
    count.unwrap_or_else(|| panic!("{text} is not a count"))
}

fn text(answer: &Answer) -> String {
    answer.header("grpc-message").replace("%20", " ") + &answer.text()
}

/// Returns a header, or the value at a JSON pointer. For a list, it returns the length.
fn part(answer: &Answer, source: &str) -> String {
    if !source.starts_with('/') {
        return answer.header(source).to_owned();
    }
    match answer.json().pointer(source) {
        Some(Value::String(text)) => text.clone(),
        Some(Value::Array(list)) => list.len().to_string(),
        other => other.unwrap_or(&Value::Null).to_string(),
    }
}

fn holds(expected: &str, answer: &Answer) -> bool {
    expected
        .split(" & ")
        .all(|expected| match cut(expected, " ") {
            ("", _) => answer.status < 300,
            ("has", words) => text(answer).contains(words),
            ("lacks", words) => !text(answer).contains(words),
            ("status", status) => answer.status.to_string() == status,
            (source, value) if source.contains(['/', '-']) => part(answer, source) == value,
            (kind, limit) => answer.lines().last().is_some_and(|last| {
                let error = &last["error"];
                let said = format!("{} {}", error["message"], error["context"]);
                let is_whole =
                    |(at, _)| !said[at + limit.len()..].starts_with(|it: char| it.is_ascii_digit());
                error["kind"] == kind
                    && error["outcome"] == "not_applied"
                    && said.match_indices(limit).any(is_whole)
            }),
        })
}
