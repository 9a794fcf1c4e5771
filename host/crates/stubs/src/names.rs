//! Generates identifiers that are unique in their scope, start with a letter, and contain only ASCII letters, digits
//! and `_`.

use std::collections::{BTreeMap, BTreeSet};

/// The maximum length of an identifier derived from a title, field or topic.
const MAX_NAME: usize = 64;

/// The identifiers in use in one scope of the generated code.
#[derive(Debug, Default)]
pub(crate) struct Scope<'a> {
    outer: Option<&'a Self>,
    taken: BTreeSet<String>,
    /// The number of collisions for each preferred name, so that used suffixes are not tried again.
    clashes: BTreeMap<String, usize>,
}

impl<'a> Scope<'a> {
    /// Creates a scope in which the space-separated words in `reserved` are unavailable.
    pub(crate) fn new(reserved: &str) -> Self {
        Self {
            taken: reserved.split_whitespace().map(str::to_owned).collect(),
            ..Self::default()
        }
    }

    /// Creates a nested scope whose names cannot shadow those of this scope.
    pub(crate) fn inner(&'a self, reserved: &str) -> Self {
        Self {
            outer: Some(self),
            ..Self::new(reserved)
        }
    }

    /// Reserves and returns the first available of `name`, `name_`, `name_2` and so on.
    pub(crate) fn take(&mut self, preferred: &str) -> String {
        let mut name = preferred.to_owned();
        while !self.try_take(&name) {
            let clashes = self.clashes.entry(preferred.to_owned()).or_default();
            *clashes += 1;
            name = match clashes {
                1 => format!("{preferred}_"),
                _ => format!("{preferred}_{clashes}"),
            };
        }
        name
    }

    /// Reserves several names. Exact names are assigned first, so that a suffixed name cannot displace one of them.
    pub(crate) fn take_all(
        &mut self,
        preferred_names: impl Iterator<Item = String>,
    ) -> Vec<String> {
        let tried: Vec<_> = preferred_names
            .map(|name| (self.try_take(&name), name))
            .collect();
        let name = |(is_available, preferred): (bool, String)| {
            if is_available {
                preferred
            } else {
                self.take(&preferred)
            }
        };
        tried.into_iter().map(name).collect()
    }

    fn try_take(&mut self, name: &str) -> bool {
        !self.has(name) && self.taken.insert(name.to_owned())
    }

    fn has(&self, name: &str) -> bool {
        self.taken.contains(name) || self.outer.is_some_and(|outer| outer.has(name))
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|character: char| !character.is_ascii_alphanumeric());
    words.filter(|word| !word.is_empty())
}

fn to_identifier(mut name: String, first: char) -> String {
    if !name.starts_with(|character: char| character.is_ascii_alphabetic()) {
        name.insert(0, first);
    }
    name.truncate(MAX_NAME);
    name
}

/// Joins words with underscores, as in `dead_letters`. Case is preserved, to match the schema where possible.
pub(crate) fn snake(text: &str) -> String {
    let mut name = words(text).collect::<Vec<_>>().join("_");
    if text.ends_with('_') {
        name.push('_');
    }
    to_identifier(name, 'x')
}

/// Converts text to Pascal case, as in `DeadLetters`.
pub(crate) fn pascal(text: &str) -> String {
    let capital = |word: &str| word[..1].to_ascii_uppercase() + &word[1..];
    to_identifier(words(text).map(capital).collect(), 'X')
}

/// Converts text to camel case, as in `deadLetters`.
pub(crate) fn camel(text: &str) -> String {
    let mut name = pascal(text);
    name[..1].make_ascii_lowercase();
    name
}

/// Converts an enum member to Pascal case. For example, `IN_TRANSIT` becomes `InTransit`.
pub(crate) fn member(text: &str) -> String {
    match text.contains(|character: char| character.is_ascii_lowercase()) {
        true => pascal(text),
        false => pascal(&text.to_ascii_lowercase()),
    }
}

/// Converts text to upper snake case. For example, `InTransit` becomes `IN_TRANSIT`.
pub(crate) fn constant(text: &str) -> String {
    let mut separated = String::new();
    for letter in text.chars() {
        if letter.is_ascii_uppercase()
            && separated.ends_with(|previous: char| previous.is_ascii_lowercase())
        {
            separated.push('_');
        }
        separated.push(letter);
    }
    snake(&separated).to_ascii_uppercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_gives_an_identifier() {
        for (text, wanted) in [
            (
                "dead_letters",
                ["dead_letters", "DeadLetters", "deadLetters"],
            ),
            ("__init__", ["init_", "Init", "init"]),
            ("7 seas!", ["x7_seas", "X7Seas", "x7Seas"]),
            ("\u{e9}", ["x", "X", "x"]),
        ] {
            assert_eq!([snake(text), pascal(text), camel(text)], wanted);
        }
    }

    #[test]
    fn a_name_that_gives_way_displaces_no_other() {
        let preferred_names = ["wait", "wait_", "job", "job"].map(str::to_owned);
        let names = Scope::new("wait").take_all(preferred_names.into_iter());
        assert_eq!(names, ["wait_2", "wait_", "job", "job_"]);
    }
}
