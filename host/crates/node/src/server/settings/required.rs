//! The features that the data directory needs. A release that lacks one must not start with it: it would misread the
//! directory, and delete replicas that it does not find there.
//!
//! A *feature* is a capability whose data older releases cannot read.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use coracle_driver::features::Feature;

use crate::server::settings::file::SettingsFile;

#[derive(Debug)]
pub(crate) struct RequiredFeatures {
    file: Arc<SettingsFile>,
    features: BTreeSet<String>,
}

impl RequiredFeatures {
    /// Refuses a directory that needs a feature which this release lacks.
    pub(crate) fn open(file: Arc<SettingsFile>) -> anyhow::Result<Self> {
        let features = file.contents().features;
        if let Some(feature) = features.difference(&Feature::names()).next() {
            anyhow::bail!(
                "the data directory needs the feature {feature:?}, which this release lacks: start the newer \
                 release again"
            );
        }
        Ok(Self { file, features })
    }

    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.features.contains(feature.name())
    }

    /// Durably marks `features` as required.
    pub(crate) fn add(&mut self, features: &BTreeSet<String>) -> io::Result<()> {
        if !features.is_subset(&self.features) {
            let all = &self.features | features;
            self.file
                .update(|contents| contents.features.clone_from(&all))?;
            self.features = all;
        }
        Ok(())
    }
}
