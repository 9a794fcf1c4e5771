//! Counts the differences between two plugins, and keeps the first few as examples.

/// The maximum number of differences kept as examples.
pub(super) const MAX_EXAMPLES: usize = 5;

/// The differences between values of one kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DifferenceSummary<Place, Value> {
    pub count: u64,
    pub examples: Vec<ValueDifference<Place, Value>>,
}

/// The values of two plugins at one location. Either may be absent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValueDifference<Place, Value> {
    pub at: Place,
    pub was: Option<Value>,
    pub would_be: Option<Value>,
}

impl<Place, Value> Default for DifferenceSummary<Place, Value> {
    fn default() -> Self {
        Self {
            count: 0,
            examples: Vec::new(),
        }
    }
}

impl<Place, Value> DifferenceSummary<Place, Value> {
    /// Counts a difference. It is described only if it becomes an example.
    pub(super) fn add(&mut self, describe: impl FnOnce() -> (Place, [Option<Value>; 2])) {
        self.count += 1;
        if self.examples.len() < MAX_EXAMPLES {
            let (at, [was, would_be]) = describe();
            self.examples.push(ValueDifference { at, was, would_be });
        }
    }

    /// Counts a difference that must be shown, replacing the last example if necessary.
    pub(super) fn add_shown(&mut self, described: (Place, [Option<Value>; 2])) {
        self.examples.truncate(MAX_EXAMPLES - 1);
        self.add(|| described);
    }
}
