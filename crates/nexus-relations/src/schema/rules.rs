//! The compiled form of a schema: one flat rule for each relation and permission, with names
//! replaced by numeric ids.

/// The id of a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct KindId(pub(crate) u16);

/// The id of a relation, a permission, or a subexpression of a permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RuleId(pub(crate) u16);

/// The id of a caveat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CaveatId(pub(crate) u16);

impl KindId {
    pub(crate) const fn index(self) -> usize {
        self.0 as usize
    }
}

impl RuleId {
    pub(crate) const fn index(self) -> usize {
        self.0 as usize
    }
}

/// The definition of which subjects have a relation or permission on an object.
#[derive(Debug)]
pub(crate) struct Rule {
    pub(crate) kind: KindId,
    /// The name, which is empty for a subexpression.
    pub(crate) name: String,
    /// The byte offset of the rule in the schema's text.
    pub(crate) at: usize,
    /// The subjects that tuples of this relation may have. Empty for a permission.
    pub(crate) allowed: Vec<Allowed>,
    pub(crate) how: RuleBody,
    /// The rule as it is written in the schema, before unions are flattened.
    pub(crate) spelled: RuleBody,
}

#[derive(Clone, Debug)]
pub(crate) struct Allowed {
    pub(crate) kind: KindId,
    pub(crate) who: SubjectForm,
    pub(crate) caveat: Option<CaveatId>,
    pub(crate) expires: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubjectForm {
    One,
    Everyone,
    HoldersOf(RuleId),
}

#[derive(Clone, Debug)]
pub(crate) enum RuleBody {
    /// The subjects that any operand includes.
    Union(Union),
    /// The subjects that have all of these rules on the object.
    Intersection(Vec<RuleId>),
    /// The subjects that have the first rule but not the second.
    Exclusion(RuleId, RuleId),
    /// The subjects that have the arrow's target on every object that the arrow leads to. There
    /// must be at least one such object.
    Each(Arrow),
}

/// A union, into which nested unions have been flattened.
#[derive(Clone, Debug, Default)]
pub(crate) struct Union {
    /// This rule and the rules flattened into it. A subject that has any of them has this rule.
    pub(crate) includes: Vec<RuleId>,
    /// Whether the object is its own subject.
    pub(crate) itself: bool,
    /// The relations whose tuples' subjects are included.
    pub(crate) direct: Vec<RuleId>,
    pub(crate) arrows: Vec<Arrow>,
    /// Other rules of the same object, none of them a union.
    pub(crate) others: Vec<RuleId>,
}

impl Union {
    /// Returns whether this is a plain relation, which only the subjects of its stored tuples have.
    pub(crate) fn is_relation(&self, id: RuleId) -> bool {
        self.direct == [id] && !self.itself && self.arrows.is_empty() && self.others.is_empty()
    }
}

/// An arrow such as `parent->view`, which follows a relation and evaluates a rule on the objects
/// that it finds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Arrow {
    pub(crate) over: RuleId,
    /// The target rule for each type of object found. Other types lack the target.
    pub(crate) targets: Vec<(KindId, RuleId)>,
}

impl Arrow {
    pub(crate) fn target(&self, kind: KindId) -> Option<RuleId> {
        let found = self.targets.iter().find(|(of, _)| *of == kind);
        found.map(|(_, rule)| *rule)
    }
}
