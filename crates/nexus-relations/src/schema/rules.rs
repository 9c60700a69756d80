//! What a schema comes to: for each relation and permission one flat rule over numbered names.

/// A type, by number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct KindId(pub(crate) u16);

/// A relation, a permission, or a part of a permission's expression, by number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RuleId(pub(crate) u16);

/// A caveat, by number.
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

/// Who has a relation or permission to an object.
#[derive(Debug)]
pub(crate) struct Rule {
    pub(crate) kind: KindId,
    /// Empty for a part of an expression.
    pub(crate) name: String,
    /// Where it stands in the schema's text.
    pub(crate) at: usize,
    /// Which subjects tuples of this relation may have. Nobody where it is a permission.
    pub(crate) allowed: Vec<Allowed>,
    pub(crate) how: How,
    /// The same as the schema spells it, with no union dissolved.
    pub(crate) spelled: How,
}

#[derive(Clone, Debug)]
pub(crate) struct Allowed {
    pub(crate) kind: KindId,
    pub(crate) who: Who,
    pub(crate) caveat: Option<CaveatId>,
    pub(crate) expires: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Who {
    One,
    Everyone,
    HoldersOf(RuleId),
}

#[derive(Clone, Debug)]
pub(crate) enum How {
    /// Whoever any part gives it to.
    Union(Union),
    /// Whoever has all of these to the object.
    Intersection(Vec<RuleId>),
    /// Whoever has the first and not the second.
    Exclusion(RuleId, RuleId),
    /// Whoever has the target on each object that the arrow leads to, of which there is one at least.
    Each(Arrow),
}

/// The unions that a union names are dissolved into it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Union {
    /// This rule and those dissolved: who has one of them has this.
    pub(crate) includes: Vec<RuleId>,
    /// The object is its own subject.
    pub(crate) itself: bool,
    /// The subjects of tuples of these relations.
    pub(crate) direct: Vec<RuleId>,
    pub(crate) arrows: Vec<Arrow>,
    /// Other rules of the same object, none of them a union.
    pub(crate) others: Vec<RuleId>,
}

impl Union {
    /// Whether it is a plain relation: whoever was written has it, and nobody else.
    pub(crate) fn is_relation(&self, id: RuleId) -> bool {
        self.direct == [id] && !self.itself && self.arrows.is_empty() && self.others.is_empty()
    }
}

/// From an object over a relation to the rules of the objects found there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Arrow {
    pub(crate) over: RuleId,
    /// By the type of the object found; other types have no such permission.
    pub(crate) targets: Vec<(KindId, RuleId)>,
}

impl Arrow {
    pub(crate) fn target(&self, kind: KindId) -> Option<RuleId> {
        let found = self.targets.iter().find(|(of, _)| *of == kind);
        found.map(|(_, rule)| *rule)
    }
}
