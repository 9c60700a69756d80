//! Renders the Jinja templates in workflows. Any user who can write a file can supply a template,
//! so rendering cost and output size are limited.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, OnceLock};

use minijinja::value::Serde;
use minijinja::{Environment, ErrorKind};
use nexus_kernel::{Error, Result};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::references::References;
use super::{dialect, strict};

const RENDERED_BYTES_MAX: usize = 4 << 20;
/// The characters that are percent-encoded in a URL: all except the unreserved ones (RFC 3986,
/// section 2.3).
const MEANINGFUL: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

static TEXTS: LazyLock<Environment<'static>> =
    LazyLock::new(|| strict::with_checks(dialect::environment()));
static ADDRESSES: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut jinja = TEXTS.clone();
    jinja.set_formatter(|out, _, value| {
        match value.is_safe() {
            true => write!(out, "{value}"),
            false => write!(out, "{}", percent_encoded(&value.to_string())),
        }
        .map_err(Into::into)
    });
    jinja
});

pub(super) fn percent_encoded(text: &str) -> String {
    utf8_percent_encode(text, MEANINGFUL).to_string()
}

/// Returns the first filter or test in `used` that templates do not support.
pub(super) fn first_unknown(used: &References) -> Option<(&'static str, &String)> {
    use minijinja::tests::{is_filter, is_test};
    let state = TEXTS.empty_state();
    let filter = used.filters.iter().find(|name| !is_filter(&state, name));
    let test = used.tests.iter().find(|name| !is_test(&state, name));
    (filter.map(|name| ("filter", name))).or(test.map(|name| ("test", name)))
}

/// The variable `event`. It can be large, so it is shared, and converted only once.
pub(super) struct Event {
    pub json: Value,
    for_jinja: OnceLock<minijinja::Value>,
}

impl Event {
    pub(super) fn new(json: Value) -> Self {
        Self {
            json,
            for_jinja: OnceLock::new(),
        }
    }
}

/// The variables that expressions can use.
pub(super) struct Scope {
    event: Arc<Event>,
    /// An object with `inputs`, `steps` and the other variables.
    values: Value,
    for_jinja: OnceLock<minijinja::Value>,
    /// The total fuel that the templates of the current step have consumed.
    fuel_spent: AtomicU64,
}

impl Scope {
    pub(super) fn new(event: Arc<Event>, values: Value) -> Self {
        Self {
            event,
            values,
            for_jinja: OnceLock::new(),
            fuel_spent: AtomicU64::new(0),
        }
    }

    /// Returns the same variables with fresh fuel.
    pub(super) fn copy(&self) -> Self {
        Self::new(Arc::clone(&self.event), self.values.clone())
    }

    pub(super) fn event(&self) -> &Value {
        &self.event.json
    }

    pub(super) fn values(&self) -> &Value {
        &self.values
    }

    /// Returns the variables for changing them, and renews the fuel.
    fn values_mut(&mut self) -> &mut Value {
        self.for_jinja.take();
        self.fuel_spent.store(0, Relaxed);
        &mut self.values
    }

    pub(super) fn set_secrets(&mut self, secrets: Value) {
        self.values_mut()["secrets"] = secrets;
    }

    pub(super) fn finish_step(&mut self, name: &str, output: Value) {
        self.values_mut()["steps"][name] = output;
    }

    /// Sets the variables for one item of a `for_each` step.
    pub(super) fn begin_item(&mut self, index: usize, item: Value) {
        let values = self.values_mut();
        (values["index"], values["item"]) = (index.into(), item);
    }

    /// Removes those variables, and the results of the steps that were performed for the item.
    pub(super) fn end_item<'n>(&mut self, steps: impl Iterator<Item = &'n String>) {
        let values = self.values_mut();
        if let Some(finished) = values["steps"].as_object_mut() {
            steps.for_each(|name| drop(finished.remove(name)));
        }
        if let Some(values) = values.as_object_mut() {
            values.retain(|name, _| name != "item" && name != "index");
        }
    }

    fn for_jinja(&self) -> minijinja::Value {
        let convert = |value: &Value| -> minijinja::Value { Serde(value).into() };
        let all = self.for_jinja.get_or_init(|| {
            let event = self.event.for_jinja.get_or_init(|| convert(self.event()));
            let others = self.values.as_object().into_iter().flatten();
            let others = others.map(|(name, value)| (name.as_str(), convert(value)));
            minijinja::Value::from_pairs(others.chain([("event", event.clone())]))
        });
        all.clone()
    }

    /// Renders every string in a JSON value as a template.
    pub(super) fn fill(&self, value: &Value) -> Result<Value> {
        map_texts(value, &|text| Template(text.to_owned()).value(self))
    }
}

pub(super) fn map_texts(value: &Value, change: &impl Fn(&str) -> Result<Value>) -> Result<Value> {
    match value {
        Value::String(text) => change(text),
        Value::Array(items) => items.iter().map(|item| map_texts(item, change)).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, field)| Ok((name.clone(), map_texts(field, change)?)))
            .collect(),
        plain => Ok(plain.clone()),
    }
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Template(String);

impl TryFrom<String> for Template {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        dialect::check(&text)?;
        let checked = TEXTS.template_from_str(&text).map(drop);
        checked.map_err(|why| format!("invalid template: {}", problem(&why)))?;
        Ok(Self(text))
    }
}

impl Template {
    pub(super) fn begins_with_slash(&self) -> bool {
        self.0.starts_with('/')
    }

    pub(super) fn text(&self, scope: &Scope) -> Result<String> {
        match self.0.contains('{') {
            true => self.render(&TEXTS, scope),
            false => Ok(self.0.clone()),
        }
    }

    fn render(&self, jinja: &Environment<'_>, scope: &Scope) -> Result<String> {
        if scope.fuel_spent.load(Relaxed) > dialect::FUEL {
            return Err(self.failed(&ErrorKind::OutOfFuel.into()));
        }
        let (mut text, checked) = (Bounded(Vec::new()), strict::checked(&self.0));
        let rendered = jinja.template_from_str(&checked).and_then(|template| {
            let rendered = template.render_captured_to(scope.for_jinja(), &mut text)?;
            Ok(rendered.state().fuel_levels().map_or(0, |(spent, _)| spent))
        });
        // minijinja charges a printed list only for its number of items, so also charge for the
        // output size.
        let spent = rendered
            .as_ref()
            .map_or(0, |spent| *spent)
            .max(text.0.len() as u64 / 64);
        let is_exhausted = rendered
            .as_ref()
            .is_err_and(|why| why.kind() == ErrorKind::OutOfFuel);
        scope.fuel_spent.fetch_add(
            if is_exhausted {
                dialect::FUEL + 1
            } else {
                spent
            },
            Relaxed,
        );
        rendered.map_err(|why| self.failed(&why))?;
        Ok(String::from_utf8_lossy(&text.0).into_owned())
    }

    /// Renders a URL. Interpolated values are percent-encoded, unless the value is the whole URL or
    /// is marked `safe`.
    pub(super) fn address(&self, scope: &Scope) -> Result<String> {
        match self.expression() {
            Some(_) => self.text(scope),
            None => self.render(&ADDRESSES, scope),
        }
    }

    /// Renders the template as a JSON value. A template that consists of a single expression keeps
    /// that expression's type.
    pub(super) fn value(&self, scope: &Scope) -> Result<Value> {
        let Some(expression) = self
            .expression()
            .and_then(|text| TEXTS.compile_expression(text).ok())
        else {
            return self.text(scope).map(Value::from);
        };
        // Render it as text first, because rendering enforces the limits.
        self.text(scope)?;
        let value = expression
            .eval(scope.for_jinja())
            .map_err(|why| self.failed(&why))?;
        serde_json::to_value(value).map_err(|why| {
            Error::invalid("the expression's value cannot be represented as JSON")
                .with("cause", why)
        })
    }

    fn expression(&self) -> Option<&str> {
        let inner = self.0.strip_prefix("{{")?.strip_suffix("}}")?;
        (!inner.contains("}}") && !inner.starts_with(['-', '+'])).then_some(inner)
    }

    fn failed(&self, why: &minijinja::Error) -> Error {
        let shown = crate::context::truncated_to(&self.0, 200);
        Error::invalid(format!(
            "cannot render the template `{}`: {}",
            shown.trim(),
            problem(why)
        ))
    }
}

struct Bounded(Vec<u8>);

impl io::Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.0.len() + bytes.len() > RENDERED_BYTES_MAX {
            true => Err(io::ErrorKind::FileTooLarge.into()),
            false => self.0.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn problem(why: &minijinja::Error) -> String {
    match (why.kind(), why.detail()) {
        (ErrorKind::OutOfFuel | ErrorKind::WriteFailure, _) => {
            "the template exceeds the limit on computation or on output size (4 MiB)".into()
        }
        (kind, Some(detail)) => format!("{kind}: {detail}"),
        (kind, None) => kind.to_string(),
    }
}

/// A JSON value whose strings are templates.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(try_from = "Value")]
pub(super) struct Data(pub Value);

impl TryFrom<Value> for Data {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        let check = |text: &str| {
            Template::try_from(text.to_owned())
                .map(|_| Value::Null)
                .map_err(Error::invalid)
        };
        map_texts(&value, &check).map_err(|why| why.message().to_owned())?;
        Ok(Self(value))
    }
}
