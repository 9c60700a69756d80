//! Conditions in CEL, and templates in Jinja. Whoever may write a file can bring either, so both are bounded.

use std::sync::{Arc, LazyLock};

use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{Environment, UndefinedBehavior};
use nexus_kernel::{Error, Result};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// minijinja charges one for an instruction, and one for 64 bytes that a template makes or reads.
const FUEL: u64 = 200_000;
const CONDITION_BYTES_MAX: usize = 500;
const CONDITION_DEPTH_MAX: u16 = 12;
/// The crate has no limit of cost, and each of these multiplies it.
const LOOPS: [&str; 6] = ["all", "exists", "exists_one", "existsOne", "filter", "map"];
/// What has no meaning in an address: RFC 3986, 2.3.
const MEANINGFUL: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

static CEL: LazyLock<Arc<cel::Env>> = LazyLock::new(|| Arc::new(cel::Env::stdlib()));
static TEXTS: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut jinja = Environment::new();
    jinja.set_undefined_behavior(UndefinedBehavior::SemiStrict);
    jinja.set_fuel(Some(FUEL));
    jinja.set_auto_escape_callback(|_| minijinja::AutoEscape::None);
    jinja.set_syntax(
        SyntaxConfig::builder()
            .keep_trailing_newline(true)
            .build()
            .expect("it is the usual syntax"),
    );
    jinja
});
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

/// What expressions see: an object with `event`, `inputs`, `steps` and so on.
pub(super) struct Scope(pub Value);

impl Scope {
    fn for_jinja(&self) -> minijinja::Value {
        Serde(&self.0).into()
    }

    /// JSON whose texts are templates.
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
        let checked = TEXTS.template_from_str(&text).map(drop);
        checked.map_err(|why| format!("this is no template: {}", problem(&why)))?;
        Ok(Self(text))
    }
}

impl Template {
    pub(super) fn text(&self, scope: &Scope) -> Result<String> {
        match self.0.contains('{') {
            true => TEXTS
                .render_str(&self.0, scope.for_jinja())
                .map_err(|why| self.failed(&why)),
            false => Ok(self.0.clone()),
        }
    }

    /// What is put into an address stays one part of it, unless it is the whole address or marked `safe`.
    pub(super) fn address(&self, scope: &Scope) -> Result<String> {
        let plain = self.text(scope)?;
        match self.expression() {
            Some(_) => Ok(plain),
            None => ADDRESSES
                .render_str(&self.0, scope.for_jinja())
                .map_err(|why| self.failed(&why)),
        }
    }

    /// One that is nothing but an expression has that one's type.
    pub(super) fn value(&self, scope: &Scope) -> Result<Value> {
        let Some(expression) = self
            .expression()
            .and_then(|text| TEXTS.compile_expression(text).ok())
        else {
            return self.text(scope).map(Value::from);
        };
        // Written out first, since only that is charged for all that a value holds.
        self.text(scope)?;
        let value = expression
            .eval(scope.for_jinja())
            .map_err(|why| self.failed(&why))?;
        serde_json::to_value(value)
            .map_err(|why| Error::invalid("this is nothing that JSON can hold").with("cause", why))
    }

    fn expression(&self) -> Option<&str> {
        let inner = self.0.strip_prefix("{{")?.strip_suffix("}}")?;
        (!inner.contains("}}") && !inner.starts_with(['-', '+'])).then_some(inner)
    }

    fn failed(&self, why: &minijinja::Error) -> Error {
        let shown = crate::ground::beginning(&self.0, 200);
        Error::invalid(format!(
            "the template `{}` fails: {}",
            shown.trim(),
            problem(why)
        ))
    }
}

fn problem(why: &minijinja::Error) -> String {
    match (why.kind(), why.detail()) {
        (minijinja::ErrorKind::OutOfFuel, _) => {
            "it does too much, or makes more than a few megabytes".into()
        }
        (kind, Some(detail)) => format!("{kind}: {detail}"),
        (kind, None) => kind.to_string(),
    }
}

/// JSON whose texts are templates.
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

#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Condition {
    text: String,
    parsed: cel::IdedExpr,
}

impl TryFrom<String> for Condition {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let words = text.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        if text.len() > CONDITION_BYTES_MAX || words.filter(|word| LOOPS.contains(word)).count() > 1
        {
            return Err("a condition has at most 500 bytes, and one of all, exists, exists_one, filter and map".into());
        }
        let parsed = CEL.parser().max_recursion_depth(CONDITION_DEPTH_MAX).parse(&text).map_err(|why| {
            let first = why.errors.first().map_or("", |first| &first.msg);
            format!("this is no condition of CEL, which is written without braces, like event.size > 0: {first}")
        })?;
        Ok(Self { text, parsed })
    }
}

impl Condition {
    pub(super) fn holds(&self, scope: &Scope) -> Result<bool> {
        let failed = |why: &dyn std::fmt::Display| {
            let why = why.to_string();
            Error::invalid(format!(
                "the condition `{}` fails: {}",
                self.text,
                crate::ground::beginning(&why, 200)
            ))
        };
        let (mut context, used) = (
            cel::Context::with_env(Arc::clone(&CEL)),
            self.parsed.references(),
        );
        for (name, value) in scope
            .0
            .as_object()
            .into_iter()
            .flatten()
            .filter(|(name, _)| used.has_variable(name))
        {
            context.add_variable_from_value(name.as_str(), for_cel(value));
        }
        match context.resolve(&self.parsed).map_err(|why| failed(&why))? {
            cel::Value::Bool(holds) => Ok(holds),
            _ => Err(failed(&"it is neither true nor false")),
        }
    }
}

/// Whole numbers are `int`, as those in a condition are; through serde they would be `uint`, and not add to these.
fn for_cel(value: &Value) -> cel::Value {
    match value {
        Value::Null => cel::Value::Null,
        Value::Bool(value) => (*value).into(),
        Value::Number(number) => number
            .as_i64()
            .map_or_else(|| number.as_f64().unwrap_or(f64::NAN).into(), Into::into),
        Value::String(text) => text.clone().into(),
        Value::Array(items) => items.iter().map(for_cel).collect::<Vec<_>>().into(),
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(name, field)| (name.clone(), for_cel(field)));
            fields.collect::<std::collections::HashMap<_, _>>().into()
        }
    }
}
