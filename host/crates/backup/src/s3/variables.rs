//! A snapshot of the environment variables.

use std::collections::BTreeMap;
use std::env;
use std::sync::Arc;

/// The non-empty environment variables. Does not implement `Debug`, because they include secrets.
#[derive(Clone)]
pub(super) struct Variables(Arc<BTreeMap<String, String>>);

impl Variables {
    pub(super) fn from_env() -> Self {
        let text = |value: std::ffi::OsString| value.to_string_lossy().into_owned();
        Self::new(env::vars_os().map(|(name, value)| (text(name), text(value))))
    }

    pub(super) fn new(all: impl Iterator<Item = (String, String)>) -> Self {
        // Trim the values, because an environment file saved on Windows leaves a carriage return in each.
        let all = all.map(|(name, value)| (name, value.trim().to_owned()));
        let mut all: BTreeMap<_, _> = all.collect();
        all.retain(|_, value| !value.is_empty());
        Self(Arc::new(all))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns the name and value of the first variable in `names` that is set.
    pub(super) fn first(&self, names: &[&'static str]) -> Option<(&'static str, &str)> {
        names.iter().find_map(|name| Some((*name, self.get(name)?)))
    }

    pub(super) fn aws_variables(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter().filter(|(name, _)| name.starts_with("AWS_"))
    }
}
