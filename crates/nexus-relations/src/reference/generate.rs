//! Generates random schemas and relationships for tests, reproducibly from a seed.

use super::random::Random;
use crate::{Object, Schema, Subject, Tuple};

impl Random {
    fn expression(&mut self, depth: usize) -> String {
        let names = ["first", "second", "one", "two", "three", "nil", "self"];
        let name = *self.one_of(&names);
        let target = *self.one_of(&names[..5]);
        match self.below(if depth == 0 { 5 } else { 9 }) {
            0..3 => name.to_owned(),
            3 => format!("up->{target}"),
            4 => format!("up.all({target})"),
            sign => {
                let sign = ["+", "+", "&", "-"][sign - 5];
                format!(
                    "({} {sign} {})",
                    self.expression(depth - 1),
                    self.expression(depth - 1)
                )
            }
        }
    }

    /// Generates a schema with random permissions. Its two types have the same members, so that
    /// every arrow has a target.
    pub(super) fn schema(&mut self) -> String {
        let subjects = [
            "user",
            "user:*",
            "team",
            "file",
            "team#first",
            "team#two",
            "file#second",
            "file#three",
        ];
        let mut text = "use self\ndefinition user {}\n".to_owned();
        for kind in ["team", "file"] {
            text += &format!("definition {kind} {{\n relation up: team | file\n");
            for relation in ["first", "second"] {
                let allowed =
                    [*self.one_of(&subjects), *self.one_of(&subjects), "user"].join(" | ");
                text += &format!(" relation {relation}: {allowed}\n");
            }
            for permission in ["one", "two", "three"] {
                text += &format!(" permission {permission} = {}\n", self.expression(2));
            }
            text += "}\n";
        }
        text
    }

    pub(super) fn object(&mut self, kind: &str) -> Object {
        Object::new(kind, *self.one_of(&["a", "b", "c"]))
    }

    /// Generates a tuple that the schema allows.
    pub(super) fn tuple(&mut self, schema: &Schema) -> Tuple {
        loop {
            let kind = *self.one_of(&["team", "file"]);
            let relation = *self.one_of(&["up", "first", "second"]);
            let subject = *self.one_of(&["user", "user", "team", "file"]);
            let subject = Subject {
                object: if self.below(6) == 0 {
                    Object::new(subject, "*")
                } else {
                    self.object(subject)
                },
                relation: Some(*self.one_of(&["", "", "first", "second", "two", "three"]))
                    .filter(|name| !name.is_empty())
                    .map(str::to_owned),
            };
            let tuple = Tuple::new(self.object(kind), relation, subject);
            if schema.allows(&tuple).is_ok() {
                return tuple;
            }
        }
    }
}
